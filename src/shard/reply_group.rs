//! Collects the replies to the items of one command. The command is answered when every item has its reply.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

use crate::call::ReplyTo;
use crate::countdown::Countdown;

pub struct ReplyGroup<T> {
    replies: RefCell<Vec<Option<T>>>,
    open_count: Cell<usize>,
    reply: RefCell<Option<ReplyTo<Vec<T>>>>,
}

/// The slot for one item's reply.
pub struct ReplySlot<T>(Place<T>);

enum Place<T> {
    Only(ReplyTo<Vec<T>>),
    InGroup {
        group: Rc<ReplyGroup<T>>,
        index: usize,
    },
}

/// The replies to all items of a command, and the command's reply address.
pub struct Complete<T> {
    pub reply: ReplyTo<Vec<T>>,
    pub replies: Vec<T>,
}

impl<T> ReplyGroup<T> {
    /// Returns a slot for each of `count` items. A command without items is complete at once, which is returned as `Err`.
    pub fn open(
        count: usize,
        reply: ReplyTo<Vec<T>>,
    ) -> Result<impl Iterator<Item = ReplySlot<T>>, Complete<T>> {
        if count == 0 {
            let replies = Vec::new();
            return Err(Complete { reply, replies });
        }
        let (mut only, group) = if count == 1 {
            (Some(reply), None)
        } else {
            (None, Some(Rc::new(Self::new(count, reply))))
        };
        Ok((0..count).map_while(move |index| match group.clone() {
            Some(group) => Some(ReplySlot(Place::InGroup { group, index })),
            None => only.take().map(ReplySlot::of_one),
        }))
    }

    fn new(count: usize, reply: ReplyTo<Vec<T>>) -> Self {
        Self {
            replies: RefCell::new((0..count).map(|_| None).collect()),
            open_count: Cell::new(count),
            reply: RefCell::new(Some(reply)),
        }
    }
}

impl<T> ReplySlot<T> {
    /// The slot of a command that has one item.
    pub fn of_one(reply: ReplyTo<Vec<T>>) -> Self {
        Self(Place::Only(reply))
    }

    /// Whether all other items of the command have their replies.
    pub fn is_last(&self) -> bool {
        match &self.0 {
            Place::Only(_) => true,
            Place::InGroup { group, .. } => group.open_count.get() == 1,
        }
    }

    pub fn is_abandoned(&self) -> bool {
        self.inspect_reply(ReplyTo::is_abandoned)
    }

    pub(crate) fn countdown(&self) -> Option<Arc<Countdown>> {
        self.inspect_reply(ReplyTo::countdown)
    }

    fn inspect_reply<R>(&self, inspect: impl FnOnce(&ReplyTo<Vec<T>>) -> R) -> R {
        match &self.0 {
            Place::Only(reply) => inspect(reply),
            Place::InGroup { group, .. } => {
                let reply = group.reply.borrow();
                inspect(reply.as_ref().expect("this item has no reply yet"))
            }
        }
    }

    /// Stores the item's reply. Returns the replies of the whole command if this was the last missing one.
    pub fn fill(self, answer: T) -> Option<Complete<T>> {
        let (group, index) = match self.0 {
            Place::Only(reply) => {
                return Some(Complete {
                    reply,
                    replies: vec![answer],
                });
            }
            Place::InGroup { group, index } => (group, index),
        };
        group.replies.borrow_mut()[index] = Some(answer);
        group.open_count.set(group.open_count.get() - 1);
        if group.open_count.get() > 0 {
            return None;
        }
        let replies = std::mem::take(&mut *group.replies.borrow_mut());
        let replies = replies
            .into_iter()
            .map(|reply| reply.expect("every item was answered"))
            .collect();
        let reply = group.reply.take().expect("a command is answered once");
        Some(Complete { reply, replies })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_is_answered_in_item_order_once_every_item_has_a_reply() {
        let (reply, _receiver) = ReplyTo::<Vec<char>>::outside();
        let Ok(mut slots) = ReplyGroup::open(2, reply) else {
            panic!("two items are open");
        };
        let (first, second) = (slots.next().unwrap(), slots.next().unwrap());
        assert!(second.fill('b').is_none());
        assert_eq!(first.fill('a').map(|it| it.replies), Some(vec!['a', 'b']));
    }

    #[test]
    fn a_command_without_items_is_complete_at_once() {
        let (reply, _receiver) = ReplyTo::<Vec<char>>::outside();
        assert!(ReplyGroup::open(0, reply).is_err());
    }
}

//! The indexes by which records name nested messages. Clients disagree on whether the implicit entry message of a `map<>` field takes an index:
//! see `src/schema/README.md`.

use std::collections::HashSet;

use prost_reflect::{DynamicMessage, FileDescriptor, MessageDescriptor};
use prost_types::{DescriptorProto, FileDescriptorProto};

use super::edit::{full_name, list, text};
use super::records::all_messages;

/// Which map entry messages take no index. The default is the numbering of a descriptor, in which every entry message has an index.
#[derive(Clone, Default)]
pub(super) struct Numbering {
    /// The full names of the entry messages that have no index.
    skipped: HashSet<String>,
}

impl Numbering {
    /// The numbering of Protobuf text, which skips the entry messages of `map<>` fields. A message with an explicit `option map_entry` keeps its
    /// index, because that option is still uninterpreted before linking.
    pub(super) fn of_text(unlinked: &FileDescriptorProto) -> Self {
        let mut numbering = Self::default();
        numbering.skip_entries(unlinked.package(), &unlinked.message_type);
        numbering
    }

    pub(super) fn without_entries(file: &FileDescriptor) -> Self {
        let messages = file.parent_pool().all_messages();
        let entries = messages.filter(MessageDescriptor::is_map_entry);
        Self {
            skipped: entries.map(|entry| entry.full_name().to_owned()).collect(),
        }
    }

    fn skip_entries(&mut self, scope: &str, messages: &[DescriptorProto]) {
        for message in messages {
            let name = full_name(scope, message.name());
            self.skip_entries(&name, &message.nested_type);
            if message
                .options
                .as_ref()
                .is_some_and(|options| options.map_entry())
            {
                self.skipped.insert(name);
            }
        }
    }

    pub(super) fn skips(&self, message: &MessageDescriptor) -> bool {
        self.skipped.contains(message.full_name())
    }

    fn children(&self, parent: &MessageDescriptor) -> impl Iterator<Item = MessageDescriptor> {
        parent.child_messages().filter(|child| !self.skips(child))
    }

    /// The entry messages on which the index of a later message depends.
    pub(super) fn significant_entries(&self, parent: &MessageDescriptor) -> HashSet<String> {
        let children: Vec<_> = self.children(parent).collect();
        let earlier = children
            .into_iter()
            .rev()
            .skip_while(MessageDescriptor::is_map_entry);
        earlier
            .filter(MessageDescriptor::is_map_entry)
            .map(|entry| entry.full_name().to_owned())
            .collect()
    }

    /// Each nested message's index in its parent, in the order of [`all_messages`].
    pub(super) fn nested_indexes(&self, file: &FileDescriptor) -> Vec<usize> {
        let mut indexes = Vec::new();
        for parent in all_messages(file) {
            let children = self.children(&parent).enumerate();
            indexes.extend(
                children
                    .filter(|(_, child)| !child.is_map_entry())
                    .map(|(index, _)| index),
            );
        }
        indexes
    }

    pub(super) fn differs_from_descriptor(&self, file: &FileDescriptor) -> bool {
        !self.skipped.is_empty()
            && self.nested_indexes(file) != Self::default().nested_indexes(file)
    }

    pub(super) fn indexes_of(&self, message: &MessageDescriptor) -> Vec<usize> {
        let is_wanted = |other: MessageDescriptor| other == *message;
        let Some(parent) = message.parent_message() else {
            return Vec::from_iter(message.parent_file().messages().position(is_wanted));
        };
        let mut indexes = self.indexes_of(&parent);
        indexes.extend(self.children(&parent).position(is_wanted));
        indexes
    }

    pub(super) fn message_at(
        &self,
        file: &FileDescriptor,
        indexes: &[usize],
    ) -> Option<MessageDescriptor> {
        let (first, nested) = indexes.split_first()?;
        let mut message = file.messages().nth(*first)?;
        for index in nested {
            let child = self.children(&message).nth(*index)?;
            message = child;
        }
        (!message.is_map_entry()).then_some(message)
    }

    /// Moves the skipped map entries of a `DescriptorProto` after its other nested messages, so that a client that counts them gets the same indexes.
    pub(super) fn reorder(&self, message: &mut DynamicMessage, name: &str) {
        if let Some(children) = list(message, "nested_type") {
            children.sort_by_cached_key(|child| {
                child.as_message().is_some_and(|child| {
                    self.skipped
                        .contains(&full_name(name, &text(child, "name")))
                })
            });
        }
    }
}

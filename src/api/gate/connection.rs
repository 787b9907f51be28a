//! The authorization checks of a client connection, with a cache of its permissions on the topics that it produces to and fetches from.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::{Arc, Weak};
use std::time::Duration;

use kafka_protocol::ResponseError;
use rustc_hash::FxHashMap;

use super::{Gate, Operation, Resource, Rights};
use crate::context::ApiContext;
use crate::groups::last_leave::LastLeave;
use corelog_base::config::AuthorizerConfig;
use corelog_base::metrics::Counter;
use corelog_base::model::TopicId;
use corelog_io::clock::Monotonic;
use corelog_metadata::authorizer::Authorizer;
use corelog_metadata::{Acls, Topic};

/// The most topics in a connection's permission cache. The permissions on further topics are looked up in the ACL table each time.
const CACHED_TOPICS_MAX: usize = 1024;

/// A connection logs at most one denial in this time, because one request can cause thousands. The logger also limits all connections together.
const DENIAL_LOG_INTERVAL: Duration = Duration::from_secs(1);

/// Longer resource names are truncated in the log.
const LOGGED_NAME_CHARS_MAX: usize = 249;

/// The per-connection state that is checked before a request is dispatched.
#[derive(Clone)]
pub struct GateState {
    /// The cached topic permissions and the rate limit for logging denials.
    remembered: Rc<Remembered>,
    /// Whether this broker's own configs have an authorizer.
    is_configured: bool,
    /// Identifies the consumer group member that last left its group over this connection. Clones of the context need not share this field,
    /// because only `dispatch` uses it, and always on the connection's original context.
    pub(crate) last_leave: LastLeave,
}

#[derive(Default)]
struct Remembered {
    /// The ACL table from which `topics` was derived. Changes are detected by address, and the weak reference keeps that address from being reused.
    acls: RefCell<Weak<Acls>>,
    topics: RefCell<FxHashMap<TopicId, Rights>>,
    logs_from: Cell<Monotonic>,
}

impl GateState {
    pub fn new(config: &AuthorizerConfig) -> Self {
        Self {
            remembered: Rc::default(),
            is_configured: config.is_enabled,
            last_leave: LastLeave::default(),
        }
    }

    /// Creates empty state for a new connection. Connections have different principals, so they must not share cached permissions.
    #[must_use]
    pub fn for_new_connection(&self) -> Self {
        Self {
            remembered: Rc::default(),
            is_configured: self.is_configured,
            last_leave: LastLeave::default(),
        }
    }
}

impl ApiContext {
    /// Whether ACLs apply now. Another broker's start can change that for an open connection.
    pub fn has_authorizer(&self) -> bool {
        self.gate.is_configured
            || (self.shard).read_newest_image(|image| image.acls().bind_all_nodes())
    }

    /// Looks up a topic by name, and checks that the client may perform `operation` on it.
    pub fn topic_for(&self, operation: Operation, name: &str) -> Result<Arc<Topic>, ResponseError> {
        let Some(topic) = self.topic(name) else {
            self.authorize(operation, Resource::Topic(name))?;
            return Err(ResponseError::UnknownTopicOrPartition);
        };
        self.authorize_topic(operation, &topic).map(|()| topic)
    }

    /// Like `topic_for`, by topic id. An unknown id gives UNKNOWN_TOPIC_ID to every client: it has no name to authorize, and ids cannot be guessed.
    pub fn topic_by_id_for(
        &self,
        operation: Operation,
        id: TopicId,
    ) -> Result<Arc<Topic>, ResponseError> {
        let topic = self.topic_by_id(id).ok_or(ResponseError::UnknownTopicId)?;
        self.authorize_topic(operation, &topic).map(|()| topic)
    }

    /// Like [`Gate::authorize`], with the connection's cache. Any change to the ACLs empties the cache.
    pub fn authorize_topic(
        &self,
        operation: Operation,
        topic: &Topic,
    ) -> Result<(), ResponseError> {
        if !self.has_authorizer() {
            return Ok(());
        }
        let remembered = &self.gate.remembered;
        let mut topics = remembered.topics.borrow_mut();
        if self.follow_acls(&mut remembered.acls.borrow_mut()) {
            topics.clear();
        }
        let resource = Resource::Topic(topic.name.as_str());
        let rights = topics.get(&topic.id).copied().unwrap_or_else(|| {
            let rights = self.rights_on(resource);
            if topics.len() < CACHED_TOPICS_MAX {
                topics.insert(topic.id, rights);
            }
            rights
        });
        if rights.includes(operation) {
            return Ok(());
        }
        Err(self.deny(operation, resource))
    }

    /// Returns whether the ACL table has changed since `known` was taken, and points `known` at the current one.
    pub fn follow_acls(&self, known: &mut Weak<Acls>) -> bool {
        self.shard.read_newest_image(|image| {
            let has_changed = known.as_ptr() != Arc::as_ptr(image.acls());
            if has_changed {
                *known = Arc::downgrade(image.acls());
            }
            has_changed
        })
    }

    fn ask_authorizer<T>(&self, question: impl FnOnce(Authorizer<'_>) -> T) -> T {
        question(Authorizer {
            acls: self.shard.newest_image().acls(),
            config: &self.shard.config().authorizer,
            principal: &self.principal,
            host: self.client_host,
        })
    }
}

impl Gate for ApiContext {
    fn rights_on(&self, resource: Resource<'_>) -> Rights {
        if !self.has_authorizer() {
            return Rights::ALL;
        }
        self.ask_authorizer(|authorizer| authorizer.rights_on(resource))
    }

    fn may_write_some_topic(&self) -> bool {
        self.ask_authorizer(|authorizer| authorizer.may_write_some_topic())
    }

    fn note_denial(&self, operation: Operation, resource: Resource<'_>) {
        self.shard.metrics().count(Counter::AuthorizationDenials, 1);
        let now = self.shard.clock().monotonic();
        let remembered = &self.gate.remembered;
        if now < remembered.logs_from.get() {
            return;
        }
        remembered.logs_from.set(now + DENIAL_LOG_INTERVAL);
        let (resource_type, name) = resource.type_and_name();
        let name: String = name.chars().take(LOGGED_NAME_CHARS_MAX).collect();
        tracing::warn!(
            principal = ?self.principal.as_str(),
            host = %self.client_host,
            %operation,
            %resource_type,
            ?name,
            "access denied"
        );
    }
}

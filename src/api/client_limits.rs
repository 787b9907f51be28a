//! Keeps the quotas and budgets that apply to one connection, so that a request need not search them.

use std::cell::RefCell;
use std::sync::Arc;

use corelog_base::config::{self, BrokerConfig};
use corelog_base::model::Principal;
use corelog_io::clock::Monotonic;
use corelog_metadata::ClientQuotas;
use corelog_metadata::quota::{Budget, Budgets, QuotaKind, Rate, Windows};
use corelog_shard::runtime::Shard;

/// Two kinds of quota that are looked up together.
pub(crate) struct ClientLimits {
    kinds: [QuotaKind; 2],
    found: RefCell<Option<Box<Found>>>,
}

/// The quotas that apply to the client id of the latest request.
struct Found {
    quotas: Arc<ClientQuotas>,
    client_id: String,
    by_kind: [Option<Limit>; 2],
}

pub(crate) struct Limit {
    pub rate: Rate,
    pub budget: Arc<Budget>,
    /// When the budget has paid for this connection's last share fetch.
    pub paid_at: Monotonic,
    is_used: bool,
}

impl Limit {
    /// Whether this connection has already used `budget`. If so, it waits only for the throttle time of its own requests, and no longer for
    /// the throttle time that all connections of the quota entity have built up.
    pub fn is_used(&self) -> bool {
        self.is_used
    }

    /// Sets `is_used`, counts this connection in `budget` on first use, and returns the previous value of `is_used`.
    pub fn mark_used(&mut self) -> bool {
        let was_used = std::mem::replace(&mut self.is_used, true);
        if !was_used {
            self.budget.add_connection();
        }
        was_used
    }
}

impl Drop for Limit {
    fn drop(&mut self) {
        if self.is_used {
            self.budget.remove_connection();
        }
    }
}

impl ClientLimits {
    pub fn new(kinds: [QuotaKind; 2]) -> Self {
        let found = RefCell::default();
        Self { kinds, found }
    }

    /// Returns `None` if the latest lookup found no quota of this kind.
    pub fn with<T>(&self, kind: QuotaKind, work: impl FnOnce(&mut Limit) -> T) -> Option<T> {
        let mut found = self.found.borrow_mut();
        let mut limits = self.kinds.iter().zip(&mut found.as_mut()?.by_kind);
        let (_, limit) = limits.find(|(own, _)| **own == kind)?;
        limit.as_mut().map(work)
    }

    /// Finds the quotas that the newest metadata has for `user` and `client_id`.
    pub fn look_up(&self, shard: &Shard, budgets: &Budgets, user: &Principal, client_id: &str) {
        let (image, mut found) = (shard.newest_image(), self.found.borrow_mut());
        let quotas = image.client_quotas();
        if quotas.is_empty() {
            *found = None;
            return;
        }
        if let Some(found) = &*found
            && Arc::ptr_eq(&found.quotas, quotas)
            && found.client_id == client_id
        {
            return;
        }
        let mut before = found.take().map(|found| found.by_kind).unwrap_or_default();
        let by_kind = std::array::from_fn(|index| {
            let kind = self.kinds[index];
            let rate = kind.find(quotas, user, client_id)?;
            let unchanged = before[index].take_if(|limit| limit.rate == rate);
            unchanged.or_else(|| {
                let windows = windows(&shard.config(), kind);
                Some(Limit {
                    budget: budgets.of(&rate, windows, shard.clock().monotonic()),
                    rate,
                    paid_at: Monotonic::ZERO,
                    is_used: false,
                })
            })
        });
        *found = Some(Box::new(Found {
            quotas: quotas.clone(),
            client_id: client_id.to_owned(),
            by_kind,
        }));
    }

    /// Repeats the latest lookup, and returns whether a quota has changed.
    pub fn refresh(&self, shard: &Shard, budgets: &Budgets, user: &Principal) -> bool {
        let Some(client_id) = self.client_id() else {
            return false;
        };
        let rates = || (self.kinds).map(|kind| self.with(kind, |limit| limit.rate.clone()));
        let before = rates();
        self.look_up(shard, budgets, user, &client_id);
        rates() != before
    }

    fn client_id(&self) -> Option<String> {
        Some(self.found.borrow().as_ref()?.client_id.clone())
    }
}

fn windows(config: &BrokerConfig, kind: QuotaKind) -> Windows {
    match kind {
        QuotaKind::Bytes(_) | QuotaKind::RequestTime => Windows {
            first: config.quota.window,
            saved_max: config.quota.window * (config.quota.window_count - 1).max(1),
        },
        QuotaKind::Mutations => {
            let burst = config::mutation_burst_time(config);
            Windows {
                first: burst,
                saved_max: burst,
            }
        }
    }
}

//! Decides when a follower sends a *report* (its one kind of message to the leader), and fills in the fields that concern the whole connection.

use corelog_peer::replication_message::{FromFollower, ITEMS_PER_MESSAGE_MAX, Report, Ticket};

#[derive(Debug, Default)]
pub struct Reports {
    window_bytes: usize,
    owes_heartbeat: bool,
    owed_receipt_count: u32,
    /// The number of client requests that the shard had served at the last report.
    served_count: u64,
}

impl Reports {
    pub fn set_window_bytes(&mut self, bytes: usize) {
        self.window_bytes = bytes;
    }

    /// Resets the state for a new connection. Receipts for messages that arrived on the previous connection are never sent.
    pub fn on_connected(&mut self, served_count: u64) {
        (self.owed_receipt_count, self.served_count) = (0, served_count);
    }

    pub fn on_heartbeat(&mut self) {
        self.owes_heartbeat = true;
    }

    pub fn owe_receipt(&mut self) {
        self.owed_receipt_count = self.owed_receipt_count.saturating_add(1);
    }

    /// Returns the message to send to the leader now. `None` if nothing is due: no per-partition `items`, no receipt and no heartbeat.
    pub fn take(
        &mut self,
        items: Vec<(Ticket, FromFollower)>,
        served_count: u64,
    ) -> Option<Report> {
        assert!(
            items.len() <= ITEMS_PER_MESSAGE_MAX,
            "a report fits into one frame"
        );
        let is_due = std::mem::take(&mut self.owes_heartbeat)
            || self.owed_receipt_count > 0
            || !items.is_empty();
        is_due.then(|| Report {
            window_bytes: self.window_bytes as u32,
            has_clients: std::mem::replace(&mut self.served_count, served_count) != served_count,
            receipt_count: std::mem::take(&mut self.owed_receipt_count),
            items,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_activity_causes_no_report_and_is_in_the_next_one() {
        let mut reports = Reports::default();
        assert_eq!(reports.take(Vec::new(), 7), None);
        for has_clients in [true, false] {
            reports.on_heartbeat();
            assert_eq!(
                reports.take(Vec::new(), 7).unwrap().has_clients,
                has_clients
            );
        }
    }

    #[test]
    fn a_receipt_is_sent_once_and_only_on_its_own_connection() {
        let mut reports = Reports::default();
        reports.owe_receipt();
        reports.owe_receipt();
        assert_eq!(reports.take(Vec::new(), 0).unwrap().receipt_count, 2);
        reports.owe_receipt();
        reports.on_connected(0);
        assert_eq!(reports.take(Vec::new(), 0), None);
    }
}

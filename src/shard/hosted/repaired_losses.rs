//! Drops a follower's own loss marks once it is in sync. It then has the records that it had lost,
//! unless its leader has lost them too, so it keeps only the leader's marks about transactions.

use std::rc::Rc;

use crate::hosted::partition::HostedPartition;
use crate::hosted::replication::LeaderDamage;
use corelog_base::model::NodeId;
use corelog_io::executor;
use corelog_metadata::Partition;

impl HostedPartition {
    /// Call this before the replica takes its role in `state`. One metadata image can show both
    /// that the replica has joined the ISR and that a new leader epoch has begun.
    pub fn drop_repaired_losses(self: &Rc<Self>, state: &Partition, me: NodeId) {
        // A replica that is alone in the ISR may have been elected without catching up.
        let has_caught_up = state.isr.contains(&me) && state.isr.len() > 1;
        if let Some(damage) = self.damage_of_current_leader()
            && has_caught_up
            && self.replica_mut().replace_damage(&damage.losses)
        {
            self.begin_storing_loss_marks();
        }
    }

    /// What this follower's leader has reported in its current epoch.
    pub fn damage_of_current_leader(&self) -> Option<Rc<LeaderDamage>> {
        let epoch = self.follower()?.epoch();
        (self.replication().leader_damage()).filter(|damage| damage.epoch == epoch)
    }

    /// Runs in a task of its own, so that a hung disk delays no other partition.
    pub fn begin_storing_loss_marks(self: &Rc<Self>) {
        let partition = self.clone();
        executor::spawn_local(async move { partition.store_loss_marks().await }).detach();
    }
}

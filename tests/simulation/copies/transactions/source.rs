//! Transactional producers. They commit, abort, stall beyond their timeout, disappear and fence each other.

use std::rc::Rc;
use std::time::Duration;

use corelog_base::model::TransactionFlow;
use corelog_io::executor::sleep;
use corelog_io::random::up_to;

use super::ledger::Log;
use super::session::{Failed, Session};
use crate::copies::load::{Load, think};

/// Which of the two instances of a transactional id a client is.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Instance {
    /// Ends with a commit that succeeds.
    Main,
    /// Starts now and then, and makes the main instance a zombie.
    Rival,
}

impl Instance {
    /// Waits until the next transaction is due. False if the client should end instead.
    pub async fn await_next_transaction(self, load: &Load, has_committed: bool) -> bool {
        match self {
            Self::Main if load.is_over.get() => return !has_committed,
            Self::Main => think(1_500).await,
            Self::Rival => sleep(Duration::from_millis(up_to(8_000))).await,
        }
        self == Self::Main || !load.is_over.get()
    }
}

pub fn any_flow() -> TransactionFlow {
    [TransactionFlow::Classic, TransactionFlow::V2][up_to(1) as usize]
}

/// Runs one producer instance with a fixed transactional id.
pub async fn run(load: Rc<Load>, id: &str, flow: TransactionFlow, instance: Instance) {
    let mut session = Session::new(&load, id, flow);
    let mut has_committed = false;
    while instance.await_next_transaction(&load, has_committed).await {
        if up_to(30) == 0 {
            session = Session::new(&load, id, flow);
        }
        session.begin().await;
        let is_written = write(&mut session).await.is_ok();
        has_committed = false;
        match up_to(19) {
            // The application crashes, and its successor finds the transaction open.
            0 => session = Session::new(&load, id, flow),
            1..5 => _ = session.abort().await,
            _ if is_written => has_committed = session.commit().await,
            _ => _ = session.abort().await,
        }
    }
}

/// Producers that use their ids once and never return, so that only the broker can end what they leave open.
pub async fn run_short_lived(load: Rc<Load>) {
    for number in 0.. {
        if !Instance::Rival.await_next_transaction(&load, false).await {
            return;
        }
        let mut session = Session::new(&load, &format!("once-{number}"), any_flow());
        session.begin().await;
        if write(&mut session).await.is_err() {
            continue;
        }
        match up_to(3) {
            0 => {}
            1 => _ = session.commit().await,
            _ => {
                let log = any_log();
                let late = session.batch(log, &[None]);
                if session.add(log).await.is_ok() && session.abort().await {
                    think(300).await;
                    session.send_late(&late).await;
                }
            }
        }
    }
}

/// Short-lived producers that write in the v2 flow, and abort in the classic flow while their last batch is being verified.
pub async fn run_with_mixed_flows(load: Rc<Load>) {
    for number in 0.. {
        think(1_500).await;
        if load.is_over.get() {
            return;
        }
        let mut session = Session::new(&load, &format!("mixed-{number}"), TransactionFlow::V2);
        session.begin().await;
        let first = session.batch(any_log(), &[None]);
        if session.produce(vec![first]).await.is_ok() {
            let late = session.batch(any_log(), &[None]);
            session.send_during_classic_abort(&late).await;
        }
    }
}

async fn write(session: &mut Session) -> Result<(), Failed> {
    for _ in 0..=up_to(3) {
        let log = any_log();
        let batch_count = 1 + u64::from(session.may_pipeline(log) && up_to(3) == 0);
        let batches = (0..batch_count).map(|_| session.batch(log, &[None; 2][up_to(1) as usize..]));
        let batches = batches.collect();
        session.produce(batches).await?;
        if up_to(7) == 0 {
            session.replay_old_requests().await;
        }
        // The longer pause may exceed the transaction's timeout.
        think(if up_to(20) == 0 { 2_500 } else { 150 }).await;
    }
    Ok(())
}

fn any_log() -> Log {
    Log::ALL[up_to(3) as usize]
}

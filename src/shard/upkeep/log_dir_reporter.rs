//! Reports this broker's offline log directories and replicas to the controller, whenever they differ from what the metadata says.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use crate::context::ShardContext;
use corelog_base::config::log_dirs::absolute_path;
use corelog_controller::ControllerCommand;
use corelog_io::executor;
use corelog_metadata::{LogDirGap, LogDirReport, MetadataImage, ReportedLogDir};
use corelog_writer::log_dir::LogDir;

/// The pause after a report that the controller has not stored.
const RETRY_DELAY: Duration = Duration::from_secs(1);

pub struct LogDirReporter {
    context: Rc<ShardContext>,
    is_in_flight: Rc<Cell<bool>>,
}

impl LogDirReporter {
    pub fn new(context: &Rc<ShardContext>) -> Self {
        Self {
            context: context.clone(),
            is_in_flight: Rc::default(),
        }
    }

    /// Sends a report if the metadata is out of date. It does not wait for the controller, and at most one report is in flight.
    pub fn report_if_due(&self) {
        if self.is_in_flight.get() {
            return;
        }
        let image = self.context.committed_image();
        let report = Box::new(self.report(&image));
        if !report.is_due(image.nodes()) {
            return;
        }
        let (context, is_in_flight) = (self.context.clone(), self.is_in_flight.clone());
        is_in_flight.set(true);
        executor::spawn_local(async move {
            let command = |reply| ControllerCommand::ReportLogDirs { report, reply };
            if !matches!(context.controller().ask(command).await, Ok(Ok(()))) {
                executor::sleep(RETRY_DELAY).await;
            }
            is_in_flight.set(false);
        })
        .detach();
    }

    fn report(&self, image: &MetadataImage) -> LogDirReport {
        let (log_dirs, config) = (self.context.log_dirs(), self.context.config());
        let node = self.context.me();
        let is_cordoned_in_file = |dir: &LogDir| config.is_log_dir_cordoned_in_file(dir.path());
        let missing = log_dirs.missing();
        if !log_dirs.has_table()
            && missing.is_empty()
            && !log_dirs.all().iter().any(is_cordoned_in_file)
        {
            return LogDirReport::empty(node);
        }
        let directories = log_dirs.all().iter().map(|dir| ReportedLogDir {
            path: absolute_path(dir.path()).display().to_string(),
            is_offline: log_dirs.is_abandoned(dir),
            is_cordoned_in_file: is_cordoned_in_file(dir),
        });
        let with_gaps = missing.iter().filter_map(|id| {
            let index = log_dirs.index_of(*id)?;
            let gap = if log_dirs.has_left_log_dirs(index) {
                LogDirGap::Unlisted
            } else if log_dirs.is_incomplete(*id) {
                LogDirGap::LacksJournal
            } else {
                LogDirGap::LacksLogs
            };
            Some((index, gap))
        });
        let gaps = (BTreeSet::from_iter(with_gaps).into_iter())
            .map(|(index, gap)| gap.entry_for(&absolute_path(log_dirs.get(index).path())));
        let mut offline_replicas = log_dirs.offline_replicas();
        // Drop replicas that are no longer assigned here: the table of replica locations keeps a replica until its shard has deleted it.
        offline_replicas.retain(|id| {
            (image.partition(*id)).is_some_and(|state| state.replicas.contains(&node))
        });
        LogDirReport {
            node,
            directories: directories.chain(gaps).collect(),
            offline_replicas,
        }
    }
}

//! The broker processes of `corelog-perf local` and their temporary directories. Only the supervisor, a child process, uses this file.

use std::ffi::OsString;
use std::fs::{self, DirBuilder, File};
use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::os::unix::fs::DirBuilderExt;
use std::path::{self, Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::certificate;
use super::error::StartError;
use super::flags::LocalArgs;
use super::memory;

const PROGRAM: &str = "corelog";
/// `corelog` exits with this code if it refuses a config.
const EXIT_USAGE: i32 = 2;
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
const LOG_TAIL_LINES: usize = 10;

/// The details of the started brokers that a run needs.
#[derive(Debug, Serialize, Deserialize)]
pub struct Ready {
    pub bootstrap: String,
    pub pids: Vec<u32>,
    pub directory: PathBuf,
}

#[derive(Clone, Copy)]
struct Listeners {
    client: SocketAddr,
    peer: SocketAddr,
    admin: SocketAddr,
}

struct Broker {
    id: usize,
    listeners: Listeners,
    log: PathBuf,
    process: Child,
}

/// The temporary brokers and their directories. The caller must call `remove`, even after an error.
pub struct Brokers {
    /// One temporary directory for each `--dir`. The first also holds the brokers' output and the TLS certificate.
    directories: Vec<PathBuf>,
    brokers: Vec<Broker>,
}

impl Brokers {
    /// Creates an empty directory under each of `parents`, but starts no broker. On an error, it removes the directories that it created.
    pub fn create_directories(parents: &[PathBuf]) -> Result<Self, StartError> {
        let mut created = Self {
            directories: Vec::new(),
            brokers: Vec::new(),
        };
        for parent in parents {
            match create_directory(parent) {
                Ok(directory) => created.directories.push(directory),
                Err(error) => {
                    // Ignore errors from the clean-up, and report the original error.
                    let _ = created.remove();
                    let parent = parent.display();
                    return Err(StartError::Usage(format!(
                        "cannot create a directory in {parent}: {error}; choose another place with --dir"
                    )));
                }
            }
        }
        Ok(created)
    }

    /// The flag that gives broker `id` a log directory in each temporary directory.
    fn data_flag(&self, id: usize) -> OsString {
        let mut flag = OsString::new();
        for (index, directory) in self.directories.iter().enumerate() {
            flag.push(match (index, self.directories.len()) {
                (_, 1) => "--data=",
                (0, _) => "--set=log.dirs=",
                _ => ",",
            });
            flag.push(directory.join(format!("node-{id}")));
        }
        flag
    }

    pub fn spawn(&mut self, arguments: &LocalArgs) -> Result<(), StartError> {
        let program = arguments.binary.clone().unwrap_or_else(installed_program);
        let all = free_listeners(arguments.brokers).map_err(|error| {
            StartError::Failed(format!("cannot find free ports on loopback: {error}"))
        })?;
        let (protocol, tls) = if arguments.run.security.tls {
            let configs = certificate::create_in(&self.directories[0]).map_err(|error| {
                StartError::Failed(format!("cannot create a certificate: {error}"))
            })?;
            ("SSL", configs)
        } else {
            ("PLAINTEXT", Vec::new())
        };
        for (id, listeners) in (1..).zip(all.iter().copied()) {
            let log = self.directories[0].join(format!("node-{id}.log"));
            let output = File::create(&log).map_err(|error| {
                StartError::Failed(format!("cannot create {}: {error}", log.display()))
            })?;
            let own = arguments
                .set
                .iter()
                .map(|(name, value)| format!("{name}={value}"));
            let defaults = configs(id, &all, protocol)
                .into_iter()
                .chain(tls.clone())
                .filter(|config| {
                    let name = config.split('=').next();
                    arguments
                        .set
                        .iter()
                        .all(|(own, _)| Some(own.trim()) != name)
                });
            let process = Command::new(&program)
                .arg("broker")
                .arg(self.data_flag(id))
                .args(defaults.chain(own).map(|config| format!("--set={config}")))
                .stdin(Stdio::null())
                .stdout(Stdio::null())
                .stderr(output)
                .spawn()
                .map_err(|error| {
                    let program = program.display();
                    StartError::Usage(format!(
                        "cannot run {program}: {error}; install corelog next to corelog-perf or on PATH, or pass --binary"
                    ))
                })?;
            self.brokers.push(Broker {
                id,
                listeners,
                log,
                process,
            });
        }
        Ok(())
    }

    /// Checks whether all brokers are ready. Returns `Ok(None)` while a broker is still starting, and an error if one has exited.
    pub fn ready(&mut self) -> Result<Option<Ready>, StartError> {
        if let Some(error) = self.brokers.iter_mut().find_map(Broker::early_exit) {
            return Err(error);
        }
        if !self.brokers.iter().all(Broker::is_ready) {
            return Ok(None);
        }
        let clients: Vec<String> = self
            .brokers
            .iter()
            .map(|broker| broker.listeners.client.to_string())
            .collect();
        Ok(Some(Ready {
            bootstrap: clients.join(","),
            pids: self
                .brokers
                .iter()
                .map(|broker| broker.process.id())
                .collect(),
            directory: self.directories[0].clone(),
        }))
    }

    pub fn log_tails(&self) -> String {
        let tails: Vec<String> = self.brokers.iter().map(Broker::log_tail).collect();
        tails.join("\n")
    }

    /// One message for each broker that has exited by itself.
    pub fn early_exits(&mut self) -> Vec<String> {
        let exits = self.brokers.iter_mut().filter_map(Broker::early_exit);
        exits.map(|error| error.to_string()).collect()
    }

    /// Kills the brokers and deletes their data. A controlled shutdown would be pointless, because it only syncs data that is about to be deleted.
    /// Returns a message for each directory that could not be removed.
    pub fn remove(mut self) -> Vec<String> {
        // Ignore errors: `kill` and `wait` fail only for a process that is already gone.
        for broker in &mut self.brokers {
            let _ = broker.process.kill();
        }
        for broker in &mut self.brokers {
            let _ = broker.process.wait();
        }
        let remove = |directory: &PathBuf| {
            let error = fs::remove_dir_all(directory).err()?;
            Some(format!("cannot remove {}: {error}", directory.display()))
        };
        self.directories.iter().filter_map(remove).collect()
    }
}

impl Broker {
    fn is_ready(&self) -> bool {
        let config = ureq::Agent::config_builder()
            .timeout_global(Some(PROBE_TIMEOUT))
            .proxy(None)
            .build();
        let url = format!("http://{}/readyz", self.listeners.admin);
        ureq::Agent::new_with_config(config).get(url).call().is_ok()
    }

    fn early_exit(&mut self) -> Option<StartError> {
        let status = self.process.try_wait().ok()??;
        let message = format!("broker {} exited ({status})\n{}", self.id, self.log_tail());
        Some(match status.code() {
            Some(EXIT_USAGE) => StartError::Usage(message),
            _ => StartError::Failed(message),
        })
    }

    fn log_tail(&self) -> String {
        let log = fs::read(&self.log).unwrap_or_default();
        let log = String::from_utf8_lossy(&log);
        let mut lines: Vec<&str> = log.lines().rev().take(LOG_TAIL_LINES).collect();
        lines.reverse();
        format!(
            "last log lines of broker {}:\n  {}",
            self.id,
            lines.join("\n  ")
        )
    }
}

fn create_directory(parent: &Path) -> io::Result<PathBuf> {
    let name = format!("corelog-local-{:08x}", rand::random::<u32>());
    let directory = path::absolute(parent.join(name))?;
    DirBuilder::new().mode(0o700).create(&directory)?;
    Ok(directory)
}

/// Prefers the `corelog` next to this executable over the one on PATH, because it is from the same release.
fn installed_program() -> PathBuf {
    std::env::current_exe()
        .map(|own| own.with_file_name(PROGRAM))
        .ok()
        .filter(|sibling| sibling.is_file())
        .unwrap_or_else(|| PROGRAM.into())
}

fn free_listeners(broker_count: u16) -> io::Result<Vec<Listeners>> {
    // Keep each socket open until all are bound, so that the kernel picks a different free port for each.
    let mut sockets = Vec::new();
    let mut free = || {
        let socket = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let address = socket.local_addr();
        sockets.push(socket);
        address
    };
    (0..broker_count)
        .map(|_| {
            Ok(Listeners {
                client: free()?,
                peer: free()?,
                admin: free()?,
            })
        })
        .collect()
}

/// The configs of broker `id`, counted from 1. A single broker keeps all defaults except for its ports.
fn configs(id: usize, all: &[Listeners], protocol: &str) -> Vec<String> {
    let own = all[id - 1];
    let mut configs = vec![
        format!("node.id={id}"),
        format!("listeners={protocol}://{}", own.client),
        format!("peer.listener={}", own.peer),
        format!("admin.listener={}", own.admin),
    ];
    if all.len() > 1 {
        let voters: Vec<String> = (1..)
            .zip(all)
            .map(|(id, node)| format!("{id}@{}", node.peer))
            .collect();
        // Divide the cores and memory among the brokers. By default, each would pin a shard to every core and take half of the memory.
        let cache_bytes = memory::limit_bytes() / 2 / all.len() as u64;
        configs.extend([
            format!("controller.quorum.voters={}", voters.join(",")),
            format!("cores={}", core_share(id, all.len(), &usable_cores())),
            "cores.pinned=false".to_owned(),
            format!("log.tail.cache.bytes={cache_bytes}"),
        ]);
    }
    configs
}

/// The cores of this process, or as many of them as its CPU quota covers.
fn usable_cores() -> Vec<usize> {
    let count = std::thread::available_parallelism().map_or(1, usize::from);
    let cores = core_affinity::get_core_ids().unwrap_or_default();
    cores.iter().take(count).map(|core| core.id).collect()
}

/// The `cores` config of broker `id`: an equal share of `cores`, and at least one.
fn core_share(id: usize, broker_count: usize, cores: &[usize]) -> String {
    let count = (cores.len() / broker_count).max(1);
    let share = cores.iter().cycle().skip((id - 1) * count).take(count);
    share.map(usize::to_string).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broker_has_a_log_directory_under_each_parent_and_none_is_left_behind() {
        let temporary = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let [first, second] = [0, 1].map(|index| temporary[index].path().to_owned());
        let brokers = Brokers::create_directories(&[first.clone(), second.clone()]).unwrap();
        let [one, other] = [0, 1].map(|index| brokers.directories[index].join("node-2"));
        assert!(one.starts_with(&first) && other.starts_with(&second));
        let expected = format!("--set=log.dirs={},{}", one.display(), other.display());
        assert_eq!(brokers.data_flag(2), expected.as_str());
        assert!(brokers.remove().is_empty());
        assert!(Brokers::create_directories(&[first.clone(), second.join("missing")]).is_err());
        for parent in [first, second] {
            assert_eq!(fs::read_dir(parent).unwrap().count(), 0);
        }
    }

    #[test]
    fn brokers_get_equal_shares_of_the_cores_and_at_least_one() {
        let shares = |cores: &[usize]| [1, 2, 3].map(|id| core_share(id, 3, cores));
        assert_eq!(shares(&[0, 1, 2, 3, 8, 9, 10]), ["0,1", "2,3", "8,9"]);
        assert_eq!(shares(&[4, 5]), ["4", "5", "4"]);
    }
}

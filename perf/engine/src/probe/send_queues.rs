//! Tells a full network path from a slow broker, by the state of this machine's TCP connections.
//!
//! If a broker reads too slowly, its kernel either takes all sent bytes or closes the receive
//! window. If the path is the limit, the window stays open and sent bytes wait for a TCP ack.

/// Fewer bytes can be one request that waits for a delayed TCP ack.
const QUEUED_BYTES_MIN: u64 = 64 * 1024;

/// The `tr` column of a connection that waits for a TCP ack. A closed window has `04`.
const RETRANSMIT_TIMER: &str = "01";

/// Whether a connection to one of these ports has bytes that wait for the network.
pub fn waits_for_network(ports: &[u16]) -> bool {
    let tables = ["/proc/net/tcp", "/proc/net/tcp6"].into_iter();
    let mut tables = tables.filter_map(|path| std::fs::read_to_string(path).ok());
    tables.any(|table| table.lines().any(|row| waits(row, ports) == Some(true)))
}

fn waits(row: &str, ports: &[u16]) -> Option<bool> {
    let mut columns = row.split_whitespace();
    let port = u16::from_str_radix(columns.nth(2)?.rsplit_once(':')?.1, 16).ok()?;
    let queued_bytes = u64::from_str_radix(columns.nth(1)?.split_once(':')?.0, 16).ok()?;
    let timer = columns.next()?.split_once(':')?.0;
    Some(ports.contains(&port) && queued_bytes >= QUEUED_BYTES_MIN && timer == RETRANSMIT_TIMER)
}

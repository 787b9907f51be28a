//! Resolves host names, and reads this machine's host name.

use std::ffi::CStr;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::LazyLock;

/// Resolves `host` to at least one address. Does a blocking DNS lookup unless `host` is an IP address. The simulation uses only IP addresses.
pub fn resolve(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    let addresses: Vec<_> = (host, port).to_socket_addrs()?.collect();
    if addresses.is_empty() {
        return Err(io::Error::other("the name resolves to no address"));
    }
    Ok(addresses)
}

/// The canonical name of this machine, as `hostname -f` prints it, or `localhost` if its name does not resolve. The first call does a
/// blocking DNS lookup.
pub fn host_name() -> String {
    static NAME: LazyLock<Option<String>> =
        LazyLock::new(|| canonical_name(rustix::system::uname().nodename()));
    NAME.as_deref().unwrap_or("localhost").to_owned()
}

fn canonical_name(host: &CStr) -> Option<String> {
    let mut found = std::ptr::null_mut();
    // SAFETY: all zeroes are valid hints. After a success `found` points to a list whose first entry has a null or NUL-terminated name,
    // which is copied before the list is freed.
    unsafe {
        let hints = libc::addrinfo {
            ai_flags: libc::AI_CANONNAME,
            ..std::mem::zeroed()
        };
        if libc::getaddrinfo(host.as_ptr(), std::ptr::null(), &hints, &mut found) != 0 {
            return None;
        }
        let name = (*found).ai_canonname;
        let name = if name.is_null() {
            host
        } else {
            CStr::from_ptr(name)
        };
        let name = name.to_string_lossy().into_owned();
        libc::freeaddrinfo(found);
        Some(name)
    }
}

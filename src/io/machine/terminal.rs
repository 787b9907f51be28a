//! Reads a password from the terminal on stdin without showing it.

use std::io::{self, Write};
use std::mem::MaybeUninit;

/// Writes `prompt` to stderr once typing is hidden. Returns the line with its line break. Fails if stdin is not a terminal.
pub fn read_hidden_line(prompt: &str) -> io::Result<String> {
    let mut shown = MaybeUninit::<libc::termios>::uninit();
    // SAFETY: the pointer is valid for writing one `termios`.
    if unsafe { libc::tcgetattr(libc::STDIN_FILENO, shown.as_mut_ptr()) } != 0 {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: the call above succeeded, so it has filled the structure.
    let shown = unsafe { shown.assume_init() };
    let mut hidden = shown;
    hidden.c_lflag = hidden.c_lflag & !libc::ECHO | libc::ECHONL;
    set_mode(&hidden)?;
    let mut line = String::new();
    let read = write!(io::stderr(), "{prompt}").and_then(|()| io::stdin().read_line(&mut line));
    set_mode(&shown)?;
    read.map(|_| line)
}

fn set_mode(mode: &libc::termios) -> io::Result<()> {
    // SAFETY: the pointer comes from a reference.
    match unsafe { libc::tcsetattr(libc::STDIN_FILENO, libc::TCSANOW, mode) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

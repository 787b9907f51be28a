//! Formats a count with a singular or plural noun.

use std::fmt::Display;

/// A count with its noun: "1 partition", "2 partitions".
pub fn counted(count: impl Display, noun: &str) -> String {
    match count.to_string().as_str() {
        "1" => format!("1 {noun}"),
        count => format!("{count} {noun}s"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_count_of_one_is_singular() {
        let counts = [0, 1, 11].map(|count| counted(count, "partition"));
        assert_eq!(counts, ["0 partitions", "1 partition", "11 partitions"]);
    }
}

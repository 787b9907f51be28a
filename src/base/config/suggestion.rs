//! Suggests the intended name for a misspelt config.

use strsim::levenshtein;

/// Returns the name with the smallest edit distance from `wrong`, if it is close enough to be a useful suggestion.
pub(super) fn nearest<'a>(wrong: &str, names: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    // A setting's name has at most a few dozen bytes; a longer input is not worth the quadratic comparison.
    const INPUT_BYTES_MAX: usize = 100;
    if wrong.len() > INPUT_BYTES_MAX {
        return None;
    }
    let (distance, name) = names.map(|name| (levenshtein(wrong, name), name)).min()?;
    (distance <= name.len() / 3).then_some(name)
}

/// Whether `wrong` is at most two edits away from `name`. Shorter names allow fewer edits, to avoid accidental matches.
pub(super) fn is_misspelling(wrong: &str, name: &str) -> bool {
    wrong.len().abs_diff(name.len()) <= 2 && levenshtein(wrong, name) <= (name.len() / 6).min(2)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_near_name_is_suggested() {
        let names = ["retention.ms", "segment.bytes"];
        assert_eq!(
            nearest("retention.m", names.into_iter()),
            Some("retention.ms")
        );
        assert_eq!(
            nearest("retentoin.ms", names.into_iter()),
            Some("retention.ms")
        );
        assert_eq!(nearest("compression", names.into_iter()), None);
        assert_eq!(nearest(&"r".repeat(1000), names.into_iter()), None);
    }
}

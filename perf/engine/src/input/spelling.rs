//! Suggests a known name for a misspelt name.

use strsim::damerau_levenshtein;

/// The known name that is nearest to `word` by edit distance, ignoring case. It may differ by a third of its length, or by one edit if it is short.
pub fn nearest<'a>(word: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let lower = word.to_lowercase();
    let distance = |name: &str| damerau_levenshtein(&lower, &name.to_lowercase());
    known
        .into_iter()
        .map(|name| (distance(name), name))
        .filter(|(distance, name)| *distance <= (name.len() / 3).max(1))
        .min_by_key(|(distance, _)| *distance)
        .map(|(_, name)| name)
}

/// Formats the end of an error message: ", did you mean 'NAME'?", or an empty string without a suggestion.
pub fn did_you_mean(suggestion: Option<&str>) -> String {
    suggestion.map_or_else(String::new, |near| format!(", did you mean '{near}'?"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_nearest_name_is_suggested_only_if_it_is_similar() {
        let known = ["linger.ms", "batch.size", "acks"];
        assert_eq!(nearest("lingr.ms", known), Some("linger.ms"));
        assert_eq!(nearest("Batch.Size", known), Some("batch.size"));
        assert_eq!(nearest("akcs", known), Some("acks"));
        assert_eq!(nearest("compression.type", known), None);
    }
}

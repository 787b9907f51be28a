//! A binary search that starts at the end, because most readers want the newest index entries. A plain binary search would miss the CPU
//! cache at each step on its way there.

/// Like `slice::partition_point` over `0..count`: the first index for which `is_before` is false. Fastest when that index is near `count`.
pub(crate) fn partition_point_from_end(count: usize, is_before: impl Fn(usize) -> bool) -> usize {
    let (mut low, mut high, mut step) = (0, count, 1_usize);
    while low < high {
        let probe = high - step.min((high - low).div_ceil(2));
        if is_before(probe) {
            low = probe + 1;
        } else {
            high = probe;
            step = step.saturating_mul(4);
        }
    }
    low
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_point_is_found_without_a_probe_out_of_range() {
        for count in 0..200 {
            let values: Vec<_> = (0..count).collect();
            for point in 0..=count {
                assert_eq!(
                    partition_point_from_end(count, |at| values[at] < point),
                    point
                );
            }
        }
    }
}

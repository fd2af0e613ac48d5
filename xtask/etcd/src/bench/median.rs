//! The statistic that all verdicts use, because a busy host causes outliers.

/// The upper one of the two in the middle, if the count is even. It is NaN without any value, so that no goal is met.
pub(super) fn median(values: impl Iterator<Item = f64>) -> f64 {
    let mut values = Vec::from_iter(values);
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or(f64::NAN)
}

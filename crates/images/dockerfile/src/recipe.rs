//! Recipes of steps: everything that determines a result, as bytes for the cache key.

/// Version of the format. A new number makes all cached results unusable.
const VERSION: u8 = 1;

/// Collects the parts of a recipe. Each part is preceded by its length, so that different parts never give the same bytes.
#[derive(Debug)]
pub(crate) struct Recipe(Vec<u8>);

impl Recipe {
    /// Starts the recipe of a kind of step.
    pub(crate) fn new(kind: &str) -> Self {
        Self(vec![VERSION]).text(kind)
    }

    pub(crate) fn bytes(mut self, bytes: &[u8]) -> Self {
        self.0.extend((bytes.len() as u64).to_le_bytes());
        self.0.extend(bytes);
        self
    }

    pub(crate) fn text(self, text: &str) -> Self {
        self.bytes(text.as_bytes())
    }

    pub(crate) fn number(mut self, number: u64) -> Self {
        self.0.extend(number.to_le_bytes());
        self
    }

    /// Adds a list with its length.
    pub(crate) fn each<T>(self, items: impl IntoIterator<Item = T>, add: impl Fn(Self, T) -> Self) -> Self {
        let items: Vec<T> = items.into_iter().collect();
        let start = self.number(items.len() as u64);
        items.into_iter().fold(start, add)
    }

    pub(crate) fn texts<T: AsRef<str>>(self, texts: impl IntoIterator<Item = T>) -> Self {
        self.each(texts, |recipe, text| recipe.text(text.as_ref()))
    }

    pub(crate) fn finish(self) -> Vec<u8> {
        self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_do_not_run_together() {
        let recipe = |parts: &[&str]| Recipe::new("x").texts(parts).finish();
        assert_ne!(recipe(&["ab", "c"]), recipe(&["a", "bc"]));
        assert_ne!(recipe(&["a", ""]), recipe(&["a"]));
        assert_ne!(Recipe::new("a").finish(), Recipe::new("b").finish());
    }
}

//! The keys and values. They are the same for all engines and in every run.

use std::collections::HashMap;

pub type Pair = (String, String);
pub type Content = HashMap<String, String>;

/// Returns keys like `user:000123` in a shuffled order, each with a value of its own.
pub fn pairs(count: usize) -> Vec<Pair> {
    let mut random = Random(1);
    let mut pairs: Vec<Pair> = (0..count).map(|key| (format!("user:{key:06}"), random.value())).collect();
    random.shuffle(&mut pairs);
    pairs
}

/// Returns new values for a random hundredth of the keys.
pub fn changes(pairs: &[Pair]) -> Vec<Pair> {
    let mut random = Random(2);
    let mut keys: Vec<&String> = pairs.iter().map(|(key, _)| key).collect();
    random.shuffle(&mut keys);
    keys[..pairs.len() / 100].iter().map(|&key| (key.clone(), random.value())).collect()
}

/// A pseudo-random sequence. (Marsaglia 2003: xorshift.)
struct Random(u64);

impl Random {
    fn next(&mut self) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0
    }

    fn value(&mut self) -> String {
        format!("{:016x}{:016x}", self.next(), self.next())
    }

    fn shuffle<T>(&mut self, items: &mut [T]) {
        for end in (1..items.len()).rev() {
            items.swap(end, (self.next() % (end as u64 + 1)) as usize);
        }
    }
}

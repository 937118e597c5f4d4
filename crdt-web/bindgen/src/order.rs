//! Orders the functions of a module so that it compresses better.
//!
//! gzip finds a repetition only within 32 KiB, and the instances of a generic function are nearly equal. So similar functions
//! become neighbours. No instruction changes, except for the indices of functions.

use std::cmp::Reverse;
use std::collections::{HashMap, VecDeque};
use std::convert::Infallible;

use wasm_encoder::reencode::{Error, Reencode};
use wasm_encoder::{CodeSection, FunctionSection, Module};
use wasmparser::{
    CodeSectionReader, FunctionBody, FunctionSectionReader, Operator, Parser, Payload, TypeRef,
};

/// Two functions are similar if they share sequences of this many bytes.
const GRAM: usize = 6;
/// A sequence in more functions than this is near in any order.
const COMMON: usize = 60;
/// The next function is compared with this many bytes before it.
const WINDOW: usize = 22_000;
/// Each function counts this many more sequences, so that a tiny one does not win with a single match.
const EXTRA_GRAMS: i64 = 25;
/// Indices below this take one byte.
const SHORT_INDICES: usize = 128;

/// Returns the module with its functions in the new order.
pub fn reordered(module: &[u8]) -> Result<Vec<u8>, Error> {
    let mut imports = 0;
    let mut bodies = Vec::new();
    for payload in Parser::new(0).parse_all(module) {
        match payload? {
            Payload::ImportSection(section) => {
                for import in section.into_imports() {
                    imports += usize::from(matches!(import?.ty, TypeRef::Func(_)));
                }
            }
            Payload::CodeSectionEntry(body) => bodies.push(body),
            _ => {}
        }
    }
    let order = by_similarity(&bodies, &most_called(&bodies, imports)?);
    let mut indices: Vec<u32> = (0..).take(imports + order.len()).collect();
    for (new, old) in order.iter().enumerate() {
        indices[imports + old] = (imports + new) as u32;
    }
    let mut output = Module::new();
    Permutation { order, indices }.parse_core_module(&mut output, Parser::new(0), module)?;
    let output = output.finish();
    wasmparser::validate(&output)?;
    Ok(output)
}

/// Returns the functions that should get the short indices.
fn most_called(bodies: &[FunctionBody<'_>], imports: usize) -> Result<Vec<usize>, Error> {
    let mut calls = vec![0; imports + bodies.len()];
    for body in bodies {
        for operator in body.get_operators_reader()? {
            if let Operator::Call { function_index } = operator? {
                calls[function_index as usize] += 1;
            }
        }
    }
    let mut all: Vec<usize> = (0..bodies.len()).collect();
    all.sort_by_key(|function| Reverse(calls[imports + function]));
    all.truncate(SHORT_INDICES.saturating_sub(imports));
    Ok(all)
}

/// Returns all functions, starting with `first`. Each further one has the largest share of its sequences in the window.
fn by_similarity(bodies: &[FunctionBody<'_>], first: &[usize]) -> Vec<usize> {
    let (grams, owners) = shared_grams(bodies);
    let size = |function: usize| bodies[function].as_bytes().len();
    let mut in_window = vec![0; owners.len()];
    let mut scores = vec![0; bodies.len()];
    let mut count = |function: usize, step: i64, scores: &mut [i64]| {
        for &gram in &grams[function] {
            let was_absent = in_window[gram] == 0;
            in_window[gram] += step;
            if was_absent || in_window[gram] == 0 {
                for &owner in &owners[gram] {
                    scores[owner] += step;
                }
            }
        }
    };
    let mut left: Vec<usize> = (0..bodies.len()).collect();
    let mut order = Vec::new();
    let mut window = VecDeque::new();
    let mut bytes = 0;
    loop {
        let share =
            |function: &usize| (scores[*function] << 20) / (grams[*function].len() as i64 + EXTRA_GRAMS);
        let next = first.get(order.len()).copied().or_else(|| left.iter().copied().max_by_key(share));
        let Some(next) = next else { return order };
        left.retain(|function| *function != next);
        order.push(next);
        count(next, 1, &mut scores);
        window.push_back(next);
        bytes += size(next);
        while let Some(&oldest) = window.front().filter(|oldest| bytes - size(**oldest) > WINDOW) {
            window.pop_front();
            count(oldest, -1, &mut scores);
            bytes -= size(oldest);
        }
    }
}

/// Returns the sequences that each function shares with a few others, and the functions of each sequence.
fn shared_grams(bodies: &[FunctionBody<'_>]) -> (Vec<Vec<usize>>, Vec<Vec<usize>>) {
    let mut by_gram = HashMap::<&[u8], Vec<usize>>::new();
    for (function, body) in bodies.iter().enumerate() {
        for gram in body.as_bytes().windows(GRAM) {
            let owners = by_gram.entry(gram).or_default();
            if owners.last() != Some(&function) {
                owners.push(function);
            }
        }
    }
    // The scores are sums, so the random order of the map has no effect.
    let owners: Vec<_> =
        by_gram.into_values().filter(|owners| (2..=COMMON).contains(&owners.len())).collect();
    let mut grams = vec![Vec::new(); bodies.len()];
    for (gram, owners) in owners.iter().enumerate() {
        for &owner in owners {
            grams[owner].push(gram);
        }
    }
    (grams, owners)
}

struct Permutation {
    /// The old position of each body.
    order: Vec<usize>,
    /// The new index of each function, including the imported ones.
    indices: Vec<u32>,
}

impl Reencode for Permutation {
    type Error = Infallible;

    fn function_index(&mut self, function: u32) -> Result<u32, Error> {
        Ok(self.indices[function as usize])
    }

    fn parse_function_section(
        &mut self,
        output: &mut FunctionSection,
        section: FunctionSectionReader<'_>,
    ) -> Result<(), Error> {
        let types = section.into_iter().collect::<Result<Vec<_>, _>>()?;
        for &old in &self.order {
            output.function(types[old]);
        }
        Ok(())
    }

    fn parse_code_section(
        &mut self,
        output: &mut CodeSection,
        section: CodeSectionReader<'_>,
    ) -> Result<(), Error> {
        let bodies = section.into_iter().collect::<Result<Vec<_>, _>>()?;
        self.order
            .clone()
            .into_iter()
            .try_for_each(|old| self.parse_function_body(output, bodies[old].clone()))
    }
}

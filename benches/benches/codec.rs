//! Benches of encoding and decoding, for whole documents and single deltas.

mod config;

use std::hint::black_box;

use crdt_benches::{SIZES, Sample, Writer, for_every_type};
use crdt_core::codec::Limits;
use crdt_core::{Delta, Doc, Replica, ReplicaId};
use criterion::{BenchmarkId, Criterion, Throughput, criterion_group, criterion_main};

/// A whole document.
fn document<T: Sample>(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group(format!("codec/document/{}", T::NAME));
    for size in SIZES {
        let writer = Writer::<T>::new(0, size);
        let bytes = writer.doc().encode().expect("strings and numbers can be serialised");
        group.throughput(Throughput::Bytes(bytes.len() as u64));
        group.bench_function(BenchmarkId::new("encode", size), |bencher| {
            bencher.iter_with_large_drop(|| writer.doc().encode());
        });
        group.bench_function(BenchmarkId::new("decode", size), |bencher| {
            bencher.iter_with_large_drop(|| Doc::<T>::decode(black_box(&bytes), &Limits::default()));
        });
    }
}

/// The delta of one write to a document of a given size.
fn one_delta<T: Sample>(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group(format!("codec/one delta/{}", T::NAME));
    for size in SIZES {
        let delta = Writer::<T>::new(0, size).rewrite();
        let bytes = delta.encode().expect("strings and numbers can be serialised");
        group.throughput(Throughput::Bytes(bytes.len() as u64));
        group.bench_function(BenchmarkId::new("encode", size), |bencher| {
            bencher.iter(|| black_box(&delta).encode());
        });
        group.bench_function(BenchmarkId::new("decode", size), |bencher| {
            bencher.iter(|| Delta::<T>::decode(black_box(&bytes), &Limits::default()));
        });
    }
}

/// One request to a database row with a large causal context: load, edit, load again, merge and save.
fn old_row<T: Sample>(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group(format!("codec/old row/{}", T::NAME));
    let replica = |id| Replica::new(ReplicaId::from_u128(id));
    let edit = |doc: &mut Doc<T>, me: &mut Replica| doc.update(me, |editor| T::write(&editor, 0));
    for (name, replicas, writes) in [("10000 gaps", 1, 10_001), ("1000 ids", 1_000, 1)] {
        let mut row = Doc::new();
        let mut other_row = Doc::new();
        for mut me in (1..=replicas).map(replica) {
            for _ in 0..writes {
                let _ = edit(&mut row, &mut me);
                let _ = edit(&mut other_row, &mut me);
            }
        }
        let bytes = row.encode().expect("strings and numbers can be serialised");
        let load = || Doc::<T>::decode(black_box(&bytes), &Limits::default()).expect("a saved row loads");
        group.bench_function(name, |bencher| {
            bencher.iter(|| {
                let change = edit(&mut load(), &mut replica(0));
                let mut row = load();
                row.merge(change);
                row.encode()
            });
        });
    }
}

fn codec(criterion: &mut Criterion) {
    for_every_type!(document(criterion));
    for_every_type!(one_delta(criterion));
    for_every_type!(old_row(criterion));
}

criterion_group! {
    name = benches;
    config = config::config();
    targets = codec
}
criterion_main!(benches);

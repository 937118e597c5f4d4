//! The frames that release 0.1.6 sent keep their effects. `0.1.6/make.rs` describes the files.

use std::time::Duration;

use crdt_core::Json;
use crdt_sync::proto::{Config, Engine, Now, PeerId};

use super::frames;

const NOW: Now = Now { mono: Duration::ZERO, wall_ms: 1_700_000_000_000 };

/// Delivers the frames of a file, and drops the responses. Returns the document afterwards.
fn replay(engine: &mut Engine<Json>, file: &[u8]) -> String {
    for (sender, frame) in frames(file) {
        while engine.poll_transmit(PeerId(sender), 16 << 10, NOW).is_some() {}
        engine.handle_frame(PeerId(sender), &frame, NOW).expect("an honest frame");
    }
    engine.doc().to_string()
}

#[test]
fn the_overtaking_frames_of_0_1_6_wait_for_the_update_that_they_name() {
    let mut config = Config::new("released");
    config.name = "lima".to_owned();
    let mut lima = Engine::<Json>::new(config, [2; 32], NOW).unwrap();
    lima.connected(PeerId(0), "tokyo", NOW);
    lima.connected(PeerId(1), "oslo", NOW);

    let left = "(".repeat(40);
    let right = ")".repeat(40);
    let before = format!(r#"{{"text":"{left}{right}"}}"#);
    assert_eq!(replay(&mut lima, include_bytes!("0.1.6/start.msgpack")), before);
    assert_eq!(replay(&mut lima, include_bytes!("0.1.6/answers.msgpack")), before);

    let after = format!(r#"{{"answer":"Yes","question":"Lunch?","text":"{left}noon{right}"}}"#);
    assert_eq!(replay(&mut lima, include_bytes!("0.1.6/question.msgpack")), after);
}

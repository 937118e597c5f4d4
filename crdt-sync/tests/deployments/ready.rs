//! The results of `wait_ready`.

use std::time::Duration;

#[cfg(feature = "host")]
use crdt_sync::Host;
use crdt_sync::error::ReadyError;
use crdt_sync::{GoneForGood, Reason};
use tokio::time::Instant;

use crate::model::App;
use crate::network::simulate;
use crate::pod::{address, builder, identity, pass};

const MINUTE: Duration = Duration::from_secs(60);

#[track_caller]
fn assert_never(result: Result<(), ReadyError>, reason: &Reason) {
    assert!(
        matches!(&result, Err(ReadyError::Never { readiness }) if readiness.reasons.contains(reason)),
        "{result:?}"
    );
}

#[test]
fn a_timeout_names_the_reason_and_a_later_wait_ends_with_the_data() {
    simulate(1, async |_| {
        let pod = builder::<App>(1).must_join().start().await.unwrap();
        let started = Instant::now();
        let error = pod.wait_ready(MINUTE).await.unwrap_err();
        assert_eq!(started.elapsed(), MINUTE);
        assert!(matches!(error, ReadyError::Timeout { waited: MINUTE, .. }), "{error}");
        assert!(error.to_string().contains(&Reason::Joining.to_string()), "{error}");

        let donor = builder::<App>(0).start().await.unwrap();
        donor.update(|app| app.hits.add(300)).unwrap();
        pod.wait_ready(Duration::MAX).await.unwrap();
        assert_eq!(pod.read(|app| app.hits.value()).unwrap(), 300);
        assert_eq!(pod.wait_ready(Duration::ZERO).await, Ok(()));
    });
}

#[test]
fn a_shutdown_or_its_announcement_ends_the_wait() {
    simulate(1, async |_| {
        let pod = builder::<App>(1).must_join().start().await.unwrap();
        assert_never(tokio::join!(pod.wait_ready(MINUTE), pod.shutdown()).0, &Reason::Stopped);

        #[cfg(feature = "host")]
        let host = Host::builder().listen(address(2)).identity(identity("host")).start().await.unwrap();
        #[cfg(not(feature = "host"))]
        let host = crate::pod::unseeded::<App>(2).start().await.unwrap();
        host.wait_ready(MINUTE).await.unwrap();
        host.announce_stop();
        let started = Instant::now();
        assert_never(host.wait_ready(MINUTE).await, &Reason::Stopping);
        assert_eq!(started.elapsed(), Duration::ZERO);
    });
}

#[test]
fn a_pod_with_a_retired_name_does_not_wait_for_its_timeout() {
    simulate(1, async |network| {
        let seed = builder::<App>(0).start().await.unwrap();
        let pod = builder::<App>(1).start().await.unwrap();
        pass(10).await;
        network.simulation.unbind(address(1));
        pod.abort();
        pass(60).await;
        seed.retire("pod-1", GoneForGood).unwrap();
        let pod = builder::<App>(1).start().await.unwrap();
        assert_never(pod.wait_ready(MINUTE).await, &Reason::Retired);
    });
}

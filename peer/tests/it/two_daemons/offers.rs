//! Tests of which devices seed an offer.

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn downloading_an_own_offer_fails_immediately() {
    let hub = Hub::start().await;
    let ann = TestDevice::open(&hub, "ann").await;
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("file");
    fs::write(&file, b"mine").unwrap();
    let offer = ann.offer(&file).await;
    let error = ann.download(&offer.id, &folder.path().join("to")).await.unwrap_err();
    assert_eq!(error.code, ErrorCode::Invalid);
    assert!(!folder.path().join("to").exists(), "a rejected download creates no folder");
}

#[tokio::test(flavor = "multi_thread")]
async fn finished_downloads_are_seeded_and_offers_survive_a_restart() {
    let hub = Hub::start().await;
    let (mut ann, mut bob) = (TestDevice::open(&hub, "ann").await, TestDevice::open(&hub, "bob").await);
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("file");
    fs::write(&file, pseudo_random_bytes(2, 2_500_000)).unwrap();
    let offer = ann.offer(&file).await;
    bob.wait_for_offer(&offer.id).await;
    bob.download(&offer.id, &folder.path().join("bob")).await.unwrap();

    // The offer list shows two seeders on both devices.
    wait_until(async || ann.offers().await[0].seeders == 2).await;
    assert_eq!(bob.offers().await[0].seeders, 2);

    // The offering device restarts and still serves the offer.
    ann.close().await;
    ann.reopen(&hub).await;
    let cleo = TestDevice::open(&hub, "cleo").await;
    cleo.wait_for_offer(&offer.id).await;
    cleo.download(&offer.id, &folder.path().join("cleo")).await.unwrap();

    // With the offering device offline, a device that finished the download seeds it, even after a restart.
    bob.close().await;
    bob.reopen(&hub).await;
    ann.close().await;
    let dora = TestDevice::open(&hub, "dora").await;
    dora.wait_for_offer(&offer.id).await;
    dora.download(&offer.id, &folder.path().join("dora")).await.unwrap();
    assert_eq!(fs::read(folder.path().join("dora/file")).unwrap(), pseudo_random_bytes(2, 2_500_000));
}

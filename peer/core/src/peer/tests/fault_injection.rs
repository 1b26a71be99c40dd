//! Randomized fault injection on whole pools, one seed per run: crashes at any step, restored old stores, cut links,
//! lost signals, cluster outages, clocks a day apart, and a member that sends arbitrary frames. In the end all devices
//! must show the same history, no acknowledged message may be lost, and every download must be complete and correct.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::world::{Source, World};
use crate::common::test_seeds::for_each_seed;
use crate::network::frame::{Frame, RefusedReason};
use crate::transfer::{GroupRange, bulk};
use crate::*;

const SECOND_US: u64 = 1_000_000;
const DAY_MS: i64 = 24 * 3_600_000;

/// One randomized run: the operations issued so far, and the expected final state.
struct FaultRun {
    world: World,
    hostile: Option<usize>,
    /// Devices whose store was rolled back, so their chains may have forked.
    rolled_back: BTreeSet<usize>,
    said: Vec<(usize, CommandId, String)>,
    /// Acknowledged messages, tracked across restarts.
    answered: BTreeSet<String>,
    retracted: BTreeSet<String>,
    sources: BTreeMap<EntryId, Source>,
    withdrawn: BTreeSet<EntryId>,
    /// The file offers that each device wants to download, each with the download's id in the device's current process,
    /// if started.
    wants: BTreeMap<(usize, EntryId), Option<DownloadId>>,
    complete: BTreeSet<(usize, EntryId)>,
}

fn random_content(world: &mut World, most: u64) -> Vec<u8> {
    let (size, seed) = (world.random_below(most), world.random_below(u64::MAX));
    let mut bytes = vec![0; size as usize];
    blake3::Hasher::new().update(&seed.to_be_bytes()).finalize_xof().fill(&mut bytes);
    bytes
}

impl FaultRun {
    fn new(seed: u64) -> FaultRun {
        let mut world = World::new(seed, &[1, 2, 3, 1, 4][..2 + (seed % 4) as usize]);
        let count = world.nodes.len();
        for node in 0..count {
            world.nodes[node].clock_off_ms = [0, 0, DAY_MS, -DAY_MS][world.random_below(4) as usize] / 2;
        }
        world.signal_loss = [0.0, 0.0, 0.1, 0.3][world.random_below(4) as usize];
        world.delay_us = [2_000, 20_000, 200_000][world.random_below(3) as usize];
        world.bulk_delay_us = [None, Some(2_000), Some(500_000)][world.random_below(3) as usize];
        let hostile = (count > 2 && world.random_below(3) == 0).then(|| world.random_below(count as u64) as usize);
        (0..count).for_each(|node| world.start(node));
        FaultRun {
            world,
            hostile,
            rolled_back: BTreeSet::new(),
            said: Vec::new(),
            answered: BTreeSet::new(),
            retracted: BTreeSet::new(),
            sources: BTreeMap::new(),
            withdrawn: BTreeSet::new(),
            wants: BTreeMap::new(),
            complete: BTreeSet::new(),
        }
    }

    fn random_node(&mut self) -> usize {
        self.world.random_below(self.world.nodes.len() as u64) as usize
    }

    fn is_running(&self, node: usize) -> bool {
        self.world.nodes[node].peer.is_some()
    }

    /// Records acknowledgements and completed downloads before a crash discards them.
    fn record_results(&mut self) {
        for (node, command, text) in &self.said {
            if matches!(self.world.nodes[*node].replies.get(command), Some(Ok(_))) {
                self.answered.insert(text.clone());
            }
        }
        for ((node, offer), download) in &self.wants {
            if download.is_some_and(|download| self.world.is_download_complete(*node, download)) {
                self.complete.insert((*node, *offer));
            }
        }
        if let Some(hostile) = self.hostile {
            self.world.nodes[hostile].sources.values_mut().for_each(|source| source.lies = true);
        }
    }

    fn kill(&mut self, node: usize) {
        self.record_results();
        self.world.kill(node);
        self.wants.iter_mut().filter(|((of, _), _)| *of == node).for_each(|(_, download)| *download = None);
    }

    /// Starts or restarts the wanted downloads, as the driver does at startup.
    fn start_wanted_downloads(&mut self) {
        self.record_results();
        let wanted: Vec<_> =
            self.wants.iter().filter(|(_, download)| download.is_none()).map(|(key, _)| *key).collect();
        for (node, offer) in wanted {
            let knows = self.is_running(node) && self.world.peer(node).offers().iter().any(|(open, _)| *open == offer);
            if knows && !self.complete.contains(&(node, offer)) {
                let download = self.world.start_download(node, offer);
                self.wants.insert((node, offer), Some(download));
            }
        }
    }

    fn random_step(&mut self) {
        let node = self.random_node();
        let running = self.is_running(node);
        match self.world.random_below(24) {
            0..=7 if running => {
                let text = format!("{}", self.said.len());
                let command = self.world.submit_command(node, Command::Say(text.clone().into()));
                self.said.push((node, command, text));
            }
            8 | 9 if running && self.hostile != Some(node) => {
                let files: Vec<_> = (0..1 + self.world.random_below(3))
                    .map(|n| (format!("f{n}"), random_content(&mut self.world, 3 << 20)))
                    .collect();
                let files: Vec<_> = files.iter().map(|(name, content)| (name.as_str(), content.clone())).collect();
                let source = Source::new(&files);
                let offer = self.world.offer_files(node, source.clone());
                self.sources.insert(offer, source);
            }
            10..=12 if running => {
                let offers = self.world.peer(node).offers();
                let others: Vec<EntryId> = offers
                    .iter()
                    .map(|(offer, _)| *offer)
                    .filter(|offer| offer.device != self.device_id(node))
                    .collect();
                if !others.is_empty() {
                    let offer = others[self.world.random_below(others.len() as u64) as usize];
                    self.wants.entry((node, offer)).or_insert(None);
                    self.start_wanted_downloads();
                }
            }
            13 | 14 if running => self.kill(node),
            15 if running => {
                // Crash in the middle of whatever happens next.
                for _ in 0..self.world.random_below(40) {
                    self.world.step();
                }
                self.kill(node);
            }
            16 => {
                let other = self.random_node();
                if node != other {
                    self.world.cut_links(node, other);
                }
            }
            17 => self.world.heal_network(),
            18 if self.world.cluster_up => self.world.stop_cluster(),
            18 => self.world.start_cluster(),
            19 if running => self.world.deliver_input(node, Input::NetworkChanged),
            20 if running && self.world.random_below(4) == 0 => {
                let own = self.world.peer(node).offers().into_iter().map(|(offer, _)| offer);
                let own: Vec<EntryId> = own.filter(|offer| offer.device == self.device_id(node)).collect();
                if let Some(offer) = own.first() {
                    self.world.submit_command(node, Command::Withdraw(*offer));
                    self.withdrawn.insert(*offer);
                }
            }
            21 if running => {
                let log = self.world.peer(node).log();
                let own = log.in_order().filter(|id| id.device == self.device_id(node)).filter_map(|id| log.entry(id));
                let newest = own.filter_map(|entry| match &entry.body {
                    Body::Text(text) => Some((entry.id, text.text.clone())),
                    _ => None,
                });
                let newest = newest.max_by_key(|(id, _)| id.counter);
                if let Some((id, text)) = newest {
                    self.world.submit_command(node, Command::Retract(id));
                    self.retracted.insert(text);
                }
            }
            22 if running && self.world.random_below(6) == 0 => {
                // Roll the device's store back to an older state.
                self.kill(node);
                let keep = self.world.random_below(self.world.nodes[node].disk.batch_count() as u64 + 1) as usize;
                self.world.nodes[node].disk = self.world.nodes[node].disk.copy_after_batches(keep);
                self.rolled_back.insert(node);
            }
            _ => {}
        }
        let down: Vec<usize> = (0..self.world.nodes.len()).filter(|node| !self.is_running(*node)).collect();
        for node in down {
            if self.world.random_below(3) == 0 {
                self.world.start(node);
                self.start_wanted_downloads();
            }
        }
        if let Some(hostile) = self.hostile {
            self.send_hostile_frames(hostile);
        }
        let pause = [1_000, 50_000, SECOND_US, 10 * SECOND_US][self.world.random_below(4) as usize];
        let pause = self.world.random_below(pause);
        self.world.run_for(pause);
    }

    fn device_id(&self, node: usize) -> rockpool_proto::DeviceId {
        self.world.nodes[node].id
    }

    /// Sends arbitrary, sometimes corrupted frames from the hostile device to a random victim.
    fn send_hostile_frames(&mut self, hostile: usize) {
        let victim = self.random_node();
        if victim == hostile || !self.is_running(victim) || !self.is_running(hostile) {
            return;
        }
        let world = &mut self.world;
        let (a, b) = (world.random_below(u64::MAX), world.random_below(u64::MAX));
        let of = world.random_below(world.nodes.len() as u64) as usize;
        let (from, author) = (world.nodes[hostile].id, world.nodes[of].id);
        let roots: Vec<Root> = world.peer(victim).offers().iter().map(|(_, offer)| offer.manifest_root).collect();
        let root = roots.get(a as usize % roots.len().max(1)).copied().unwrap_or(Root([7; 32]));
        let request = (a % 30) as u32;
        let range = GroupRange { first: b % 200, count: (a % 70) as u32 };
        let log = world.peer(hostile).log();
        let entries = log.in_order().filter_map(|id| log.entry(id)).take(20).enumerate();
        // Strip the bodies of some entries.
        let entries =
            entries.map(|(n, entry)| if (a >> n) & 1 == 0 { entry.to_wire() } else { entry.without_body().to_wire() });
        let entries = entries.collect();
        let frame = match world.random_below(12) {
            0 => Frame::Have(vec![(author, a), (world.nodes[victim].id, u64::MAX)]),
            1 => Frame::EntriesRequest { device: author, first_counter: a % 9, last_counter: b },
            2 => Frame::Entries { entries, answers: Some(author) },
            3 => Frame::Seeding { roots: vec![root, Root([8; 32])], stopped: vec![] },
            4 => Frame::Seeding { roots: vec![], stopped: roots },
            5 => Frame::ManifestRequest { root, offset: a % 100_000 },
            6 => Frame::ManifestPage { root, offset: 0, total_bytes: b, data: Bytes::from_static(b"x") },
            7 => Frame::RangesRequest { request, root, pieces: vec![((b % 4) as u32, range); 3] },
            8 => Frame::RangesRefused { request, reason: RefusedReason::SourceChanged },
            9 => Frame::RangesCancel { request },
            10 => Frame::Goodbye,
            _ => Frame::Ping { nonce: a },
        };
        let mut message = frame.encode(from).to_vec();
        if world.random_below(5) == 0 {
            let at = world.random_below(message.len() as u64) as usize;
            message[at] = world.random_below(256) as u8;
        }
        if let Some(connection) = world.connection(victim, from, Purpose::Control) {
            world.deliver_input(victim, Input::Frame(connection, ChannelId::Reliable, message.into()));
        }
        if let Some(connection) = world.connection(victim, from, Purpose::Bulk) {
            let proof = bulk::encode_proof(request, (b % 4) as u32, GroupRange { first: b % 99, count: 3 }, &[[0; 32]]);
            world.deliver_input(victim, Input::Frame(connection, ChannelId::Reliable, proof));
        }
    }

    /// Ends all faults, restarts all devices and waits for them to link.
    fn end_faults_and_relink(&mut self) {
        self.world.heal_network();
        self.world.signal_loss = 0.0;
        if !self.world.cluster_up {
            self.world.start_cluster();
        }
        for node in 0..self.world.nodes.len() {
            if !self.is_running(node) {
                self.world.start(node);
            }
        }
        let begin = self.world.now_us;
        while !self.world.all_linked() {
            let goes_on = self.world.step() && self.world.now_us < begin + 200 * SECOND_US;
            assert!(goes_on, "not linked: {}", self.world.describe_links());
        }
        self.world.run_for(60 * SECOND_US);
    }

    fn history(&self, node: usize) -> Vec<(EntryId, Bytes, Bytes)> {
        let log = self.world.peer(node).log();
        let entries = log.in_order().map(|id| log.entry(id).expect("the entry is in the log"));
        entries.map(|entry| (entry.id, entry.to_wire().header, entry.to_wire().body)).collect()
    }

    fn check_final_state(&mut self) {
        let expected = self.history(0);
        for node in 1..self.world.nodes.len() {
            assert!(self.history(node) == expected, "{node} and 0 show different histories");
        }
        self.record_results();
        let writers = self.said.iter().filter(|(node, _, _)| !self.rolled_back.contains(node));
        let answered = writers.filter(|(_, _, text)| self.answered.contains(text) && !self.retracted.contains(text));
        for (node, _, text) in answered {
            assert!(self.world.visible_texts(0).contains(text), "acknowledged message {text} of {node} was lost");
        }
        for node in 0..self.world.nodes.len() {
            let missing = self.world.peer(node).missing_entries();
            assert!(missing == 0 || self.hostile.is_some(), "{node} misses {missing}");
            for warning in self.world.warnings(node) {
                match warning {
                    Warning::WrongBytes { device, .. } => {
                        assert_eq!(Some(*device), self.hostile.map(|node| self.device_id(node)), "{warning}");
                    }
                    Warning::Equivocation(id) | Warning::OwnChainForked(id) => {
                        assert!(self.rolled_back.iter().any(|node| self.device_id(*node) == id.device), "{warning}");
                    }
                    Warning::FingerprintMismatch(_) => panic!("unexpected fingerprint mismatch"),
                    _ => {}
                }
            }
        }
    }

    /// Checks that every download of an honest device's open offer completes with the right bytes.
    fn check_downloads(&mut self) {
        let honest: BTreeSet<_> = (0..self.world.nodes.len())
            .filter(|node| self.hostile != Some(*node) && !self.rolled_back.contains(node))
            .map(|node| self.device_id(node))
            .collect();
        let due: Vec<(usize, EntryId)> = self
            .wants
            .keys()
            .filter(|(node, offer)| {
                self.hostile != Some(*node) && honest.contains(&offer.device) && !self.withdrawn.contains(offer)
            })
            .copied()
            .collect();
        // Retry failed or refused downloads, as a user would.
        for (node, offer) in &due {
            let ended = self.world.nodes[*node].events.iter().any(|event| {
                matches!(event, Event::DownloadFailed { download, .. } if self.wants[&(*node, *offer)] == Some(*download))
            });
            if ended {
                self.wants.insert((*node, *offer), None);
            }
        }
        self.start_wanted_downloads();
        for (node, offer) in due {
            let Some(download) = self.wants[&(node, offer)] else {
                assert!(self.complete.contains(&(node, offer)), "{node} does not know {offer}");
                continue;
            };
            let begin = self.world.now_us;
            while !self.world.is_download_complete(node, download) {
                let goes_on = self.world.step() && self.world.now_us < begin + 200 * SECOND_US;
                assert!(goes_on, "{node} waits for {offer}: {}", self.world.describe_downloads(node));
            }
            let landing = &self.world.nodes[node].downloads[&download];
            for (index, content) in self.sources[&offer].contents.iter().enumerate() {
                assert!(landing.parts[&(index as u32)] == *content, "file {index} of {offer} differs at {node}");
            }
        }
    }
}

#[test]
fn random_faults_end_with_same_history_and_complete_downloads() {
    for_each_seed("random_faults_end_with_same_history_and_complete_downloads", 0..40, |seed| {
        let mut campaign = FaultRun::new(seed);
        for _ in 0..20 + seed % 40 {
            campaign.random_step();
        }
        campaign.end_faults_and_relink();
        campaign.check_final_state();
        campaign.check_downloads();
        campaign.check_final_state();
    });
}

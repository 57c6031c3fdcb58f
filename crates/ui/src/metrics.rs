//! The metrics of all places, from the polls of the page, and the probes.

use std::sync::Arc;
use std::time::SystemTime;

use milepost_metrics::{Health, LastPage, Source, merge, render, render_with_label, write_process};

use crate::collector::Collector;
use crate::notify::Deliveries;

/// Many installations of Prometheus add a label `cluster` of their own.
const CLUSTER_LABEL: &str = "cluster_name";

pub(crate) struct Metrics {
    collector: Arc<Collector>,
    deliveries: Deliveries,
    series_max: usize,
    started: SystemTime,
    last: LastPage,
}

impl Metrics {
    pub(crate) fn new(collector: Arc<Collector>, deliveries: Deliveries, series_max: usize) -> Self {
        Self { collector, deliveries, series_max, started: SystemTime::now(), last: LastPage::default() }
    }

    fn page(&self) -> Arc<str> {
        let (started, deliveries, series_max) = (self.started, self.deliveries.clone(), self.series_max);
        let mut pages =
            vec![render(move |page| write_process(page, started).and_then(|()| deliveries.write(page)))];
        for (index, place) in self.collector.places().enumerate() {
            if let Some(polled) = self.collector.source.metrics(index) {
                let label = (CLUSTER_LABEL, place.name.as_str());
                pages.push(render_with_label(label, move |page| polled.write(page, series_max)));
            }
        }
        let page = merge(&pages);
        drop(pages);
        page.into()
    }
}

impl Source for Metrics {
    fn metrics(&self) -> Result<Arc<str>, String> {
        self.last.get(|| Ok(self.page()))
    }

    fn live(&self) -> Health {
        Health::Good("alive".to_owned())
    }

    fn ready(&self) -> Health {
        readiness(&self.collector)
    }
}

/// Ready once any first poll has ended, also with a failure: people need the page most while a cluster is away.
pub(crate) fn readiness(collector: &Collector) -> Health {
    if collector.peek().iter().any(|board| board.poll.value.is_some() || board.poll.problem.is_some()) {
        Health::Good("ready".to_owned())
    } else {
        Health::Bad("the first poll has not ended yet".to_owned())
    }
}

//! Tests of stateless nodes on real PostgreSQL servers, which they start. `make test-store` runs them.

mod certificates;
mod failover;
mod manual;
mod migration;
mod nodes;
mod refusals;
mod support;

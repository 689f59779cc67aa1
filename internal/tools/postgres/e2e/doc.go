// Package e2e tests wpd pg with real processes of PostgreSQL and wpd. It has only tests.
// They are skipped unless .ci/postgres runs them, because they need more than Go.
package e2e

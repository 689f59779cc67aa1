package chaos

import (
	"context"
	"crypto/tls"
	"net"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/kafkaload"
)

// startKafka starts Kafka clients in this process.
func (c *chaos) startKafka() *kafkaload.Running {
	ledgers := make(map[string]*testcluster.Ledger)
	load := kafkaload.Load{
		Log: c.log("kafka"), Partitions: 3, Members: 3, Seed: *seedFlag, Failed: c.failed, Transactions: c.client,
		Ledger: func(log string) *testcluster.Ledger { return ledgers[log] },
		Dial: func(ctx context.Context, addr string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", addr)
		},
		Pause: 50 * time.Millisecond, Backoff: 50 * time.Millisecond, Timeout: 2 * leaseTTL, Session: leaseTTL,
	}
	if c.secure.Dir != "" {
		dialer := &tls.Dialer{Config: c.secure.tls()}
		load.Token = rootToken
		load.Dial = func(ctx context.Context, addr string) (net.Conn, error) { return dialer.DialContext(ctx, "tcp", addr) }
	}
	for _, x := range c.nodes {
		load.Brokers = append(load.Brokers, x.kafka)
	}
	for _, log := range load.Logs() {
		ledgers[log] = testcluster.NewLedger(*seedFlag, nil)
	}
	running, err := load.Start(c.ctx)
	require.NoError(c, err)
	c.Cleanup(running.Stop)
	return running
}

// finishKafka waits for the Kafka clients to catch up, after all faults have ended. Only then do
// their logs join the others, so that their progress cannot hide another client's stall.
func (c *chaos) finishKafka(load *kafkaload.Running) {
	ctx, cancel := context.WithTimeout(c.ctx, waitMax)
	defer cancel()
	var err error
	c.kafka, err = load.Finish(ctx)
	c.areWell()
	require.NoError(c, err)
	require.NoError(c, load.AuditTransactions(ctx, c.client))
	for _, log := range load.Logs() {
		c.ledgers[log] = load.Ledger(log)
	}
	c.Logf("Kafka: %v", c.kafka)
}

package cluster

// initLeases creates the state for leases and probes.
func (m *Member) initLeases() {
	m.leaseHolder = newLeaseHolder(&m.config, m.metrics.lease)
	m.renewer = newRenewer(m)
	m.leaseTable = newLeaseTable(m.leaseHolder.clock, m.config.TTL)
	if !m.config.networked() {
		m.leaseHolder.alone = func() bool { return m.usableNow() == nil && m.leads() }
		return
	}
	m.machine.keepResults()
	m.prober = newProber(m)
	if m.prober != nil {
		m.leaseTable.inherit = m.prober.inheritedVerdicts
	}
}

// startLeases starts the background loops for leases. The backend must have started.
func (m *Member) startLeases() {
	if !m.config.networked() {
		m.metrics.members.Set(1) // autopilot, which sets these otherwise, does not run
		m.metrics.membersHealthy.Set(1)
		return
	}
	m.spawn(m.renewer.run)
	m.spawn(m.leaseExpiryLoop)
	m.spawn(m.watchRenewals)
	m.spawn(m.group.propagateCommits)
	if m.prober != nil {
		m.group.streams.OnBreak(m.prober.suspect)
		m.spawn(m.prober.watchReach)
		m.spawn(m.prober.watchSilence)
		m.spawn(m.prober.watchHealth)
	}
}

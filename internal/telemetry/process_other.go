//go:build !unix

package telemetry

import "time"

// ProcessCPU is 0: this system does not tell.
func ProcessCPU() time.Duration { return 0 }

// ProcessRSS is 0: this system does not tell.
func ProcessRSS() (now, peak int64) { return 0, 0 }

// ResetPeakRSS does nothing here.
func ResetPeakRSS() {}

package doctorcmd

import (
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/wpd-io/wpd/internal/cli/output"
)

// doctorSlowStep is how long a step may take before the doctor says that it waits, and how
// often it repeats that.
const doctorSlowStep = 10 * time.Second

// doctorProgress shows each step on a terminal. A step that takes long gets a line on stderr
// with or without one.
type doctorProgress struct {
	line   *output.Progress
	stderr io.Writer

	mu    sync.Mutex
	timer *time.Timer // of the current step; nil: there is none
}

// step is a doctor.Options.Progress.
func (p *doctorProgress) step(what string, done, of int) {
	if of > 0 {
		what = fmt.Sprintf("%s: %s of %s", what, output.Count(done), output.Count(of))
	}
	p.end()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.line.Say("%s", what)
	began := time.Now()
	var timer *time.Timer
	timer = time.AfterFunc(doctorSlowStep, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.timer == timer {
			p.line.Clear()
			fmt.Fprintf(p.stderr, "waiting for the store for %v: %s\n", time.Since(began).Round(time.Second), what)
			timer.Reset(doctorSlowStep)
		}
	})
	p.timer = timer
}

// end ends the current step.
func (p *doctorProgress) end() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.timer != nil {
		p.timer.Stop()
		p.timer = nil
		p.line.Clear()
	}
}

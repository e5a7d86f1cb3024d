package origintest

import (
	"errors"
	"sync/atomic"
	"syscall"
	"time"
)

// rebindTimeout is how long Revive waits for its ports. A child process that is being started holds copies of all
// sockets, even closed ones, until it calls exec.
const rebindTimeout = 10 * time.Second

// injectedFaults holds the faults that a test has switched on. They persist across Die and Revive.
type injectedFaults struct {
	stalled, muted atomic.Bool
	lose           atomic.Int64
}

// Stall stops or resumes sending packets, while requests are still handled. Live timestamps keep advancing, but
// sequence numbers do not. VOD resumes where it stopped.
func (o *Origin) Stall(on bool) { o.faults.stalled.Store(on) }

// Mute makes the origin discard RTSP and HTTP requests. It still accepts connections, and playing sessions still get
// packets.
func (o *Origin) Mute(on bool) { o.faults.muted.Store(on) }

// Lose drops every nth live RTP packet: 0 drops none, and 1 drops all.
func (o *Origin) Lose(every int) { o.faults.lose.Store(int64(every)) }

// Die simulates kill -9. When it returns, the listeners are closed and all connections have been reset. It does nothing
// if the origin is dead.
func (o *Origin) Die() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.current == nil {
		return
	}
	o.current.kill()
	o.current = nil
	o.opt.Log.Info("origin died")
}

// Revive simulates a restart after Die. The origin listens on the same TCP ports, with new SSRCs, sequence numbers and
// timestamps. Revive fails if the origin is alive, if Run has returned, or if another process has taken a port.
func (o *Origin) Revive() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.current != nil || o.ended {
		return errors.New("the origin is still alive, or Run has returned")
	}
	err := o.startInstance()
	for end := time.Now().Add(rebindTimeout); errors.Is(err, syscall.EADDRINUSE) &&
		time.Now().Before(end); err = o.startInstance() {
		time.Sleep(10 * time.Millisecond)
	}
	return err
}

// ChangeSSRC switches the live streams to new SSRCs, sequence numbers and timestamps within the same sessions, as if
// the encoder had been replaced. Over UDP the SSRCs do not change.
func (o *Origin) ChangeSSRC() {
	if l := o.running(); l != nil {
		l.live.changeSSRC()
	}
}

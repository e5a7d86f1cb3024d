package icy

import (
	"bytes"
	"context"
	"hash/maphash"
	"slices"
	"time"

	"weir/proxy"
)

// ReconnectDeduplicator remembers the last frames of a connection, so that the next connection continues without a gap
// or a repeat. The zero value is ready to use.
type ReconnectDeduplicator struct {
	hashes      []uint64 // of the last frames, oldest first
	lastFrameAt time.Time
}

const (
	// resumeFrames is the number of consecutive audio frames that are compared after a reconnect, to find where the
	// previous connection left off.
	resumeFrames = 8
	// burstDuration is how long to collect the burst of buffered audio that a server sends on connect.
	burstDuration = 300 * time.Millisecond
	// maxBurstSize bounds the buffered burst in bytes. Icecast sends 64 KiB by default.
	maxBurstSize = 4 << 20
	// pollInterval is how long a Reader sleeps once it has read all the audio that has arrived. Servers send each frame
	// separately, and waking for each one costs more than reading it.
	pollInterval = 500 * time.Millisecond
	// maxLead is how far a stream may run ahead of real time. It paces a server that sends a file at full speed.
	maxLead = 30 * time.Second
)

var seed = maphash.MakeSeed()

func (d *ReconnectDeduplicator) record(f *frame, now time.Time) {
	if d.lastFrameAt = now; len(d.hashes) == resumeFrames {
		d.hashes = slices.Delete(d.hashes, 0, 1)
	}
	d.hashes = append(d.hashes, maphash.Bytes(seed, f.data))
}

// An AudioSink receives the output of a Reader. Its methods must not block.
type AudioSink interface {
	// Packet receives an RTP packet and its arrival time. The packet is valid only during the call.
	Packet(medium int, pkt []byte, now time.Time)
	// Title receives the now-playing title, which applies from the next packet.
	Title(title string)
}

// Run passes packets to sink until the stream ends or ctx is done. Servers start with a burst of past audio. After a
// reconnect, Run skips the part of it that was already delivered.
func (r *Reader) Run(ctx context.Context, state *ReconnectDeduplicator, sink AudioSink) error {
	r.onTitle = sink.Title
	if r.title != "" || len(state.hashes) == 0 { // after a reconnect, the old title holds until a new one arrives
		sink.Title(r.title)
	}
	if len(state.hashes) > 0 {
		if err := r.resume(state, sink); err != nil {
			return err
		}
	}
	start := time.Now()
	for before := r.played; ctx.Err() == nil; {
		f, err := r.next()
		if err != nil {
			return err
		}
		now := time.Now()
		state.record(f, now)
		r.emit(f, now, sink)
		if early := r.played - before - now.Sub(start) - maxLead; early > 0 {
			proxy.Sleep(ctx, early)
			if r.OnPaced != nil {
				r.OnPaced(time.Since(now))
			}
		} else if now.Sub(start) > burstDuration && r.isDrained(f) {
			proxy.Sleep(ctx, pollInterval)
		}
	}
	return ctx.Err()
}

// resume reads the burst of past audio that a server sends on connect, and passes to sink the frames that the previous
// connection did not deliver.
func (r *Reader) resume(state *ReconnectDeduplicator, sink AudioSink) error {
	var burst []*frame
	for start, size := time.Now(), 0; time.Since(start) < burstDuration && size < maxBurstSize; {
		f, err := r.next()
		if err != nil {
			return err
		}
		if r.OnHeld != nil {
			r.OnHeld()
		}
		burst = append(burst, &frame{bytes.Clone(f.data), f.duration, f.format})
		size += len(f.data) + 80 // with the frame struct
	}
	now := time.Now()
	burst, isReplay := unplayed(burst, state.hashes, now.Sub(state.lastFrameAt))
	if isReplay && r.OnReplay != nil {
		r.OnReplay()
	}
	for _, f := range burst {
		now = now.Add(-f.duration)
	}
	for _, f := range burst {
		now = now.Add(f.duration)
		state.record(f, now)
		r.emit(f, now, sink)
	}
	return nil
}

// unplayed returns the frames of the server's initial burst that were not delivered before a reconnect. hashes
// identifies the last delivered frames. If the burst lacks them, unplayed returns enough of its newest frames to cover
// the outage.
func unplayed(burst []*frame, hashes []uint64, outage time.Duration) (rest []*frame, isReplay bool) {
	sums := make([]uint64, len(burst))
	for i, f := range burst {
		sums[i] = maphash.Bytes(seed, f.data)
	}
	for end := len(burst); end >= len(hashes); end-- {
		if slices.Equal(sums[end-len(hashes):end], hashes) {
			return burst[end:], true
		}
	}
	from := len(burst)
	for ; from > 0 && outage > 0; from-- {
		outage -= burst[from-1].duration
	}
	return burst[from:], false
}

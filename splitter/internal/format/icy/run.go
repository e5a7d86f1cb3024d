package icy

import (
	"bytes"
	"context"
	"hash/maphash"
	"slices"
	"time"

	"weir/proxy"
)

// A Seam is where the sound of a station has been cut off, for the next answer to go on behind it. The zero value is ready: nothing
// has been heard.
type ResumeState struct {
	hashes      []uint64  // the newest frames, oldest first
	lastFrameAt time.Time // when the newest one came
}

const (
	// certain is how many frames have to be the same for two answers to be of one station.
	resumeFrames = 8
	// settles is how long the sound that a server sends at once, as it begins, is waited for.
	burstDuration = 300 * time.Millisecond
	// maxBurstSize bounds the buffered burst in bytes. Icecast sends 64 KiB by default.
	maxBurstSize = 4 << 20
	// rest is between two looks at what has come. Servers send each frame by itself, and to wake up for it costs more than to read it.
	pollInterval = 500 * time.Millisecond
	// ahead is by how much a server may be ahead of time. One that sends a file is read as it plays.
	maxLead = 30 * time.Second
)

var seed = maphash.MakeSeed()

func (s *ResumeState) record(f *frame, now time.Time) {
	if s.lastFrameAt = now; len(s.hashes) == resumeFrames {
		s.hashes = slices.Delete(s.hashes, 0, 1)
	}
	s.hashes = append(s.hashes, maphash.Bytes(seed, f.data))
}

// A Listener takes what a station sends. It must not wait.
type Sink interface {
	// Packet takes a packet of RTP, which is valid during the call, and when it came.
	Packet(medium int, pkt []byte, now time.Time)
	// Title is told what is on the air from the next packet on.
	Title(title string)
}

// Run gives packets away until the station ends or ctx is done. Servers begin with sound that has been on the air already. Whoever
// has heard the station before gets only what is missing.
func (r *Reader) Run(ctx context.Context, state *ResumeState, sink Sink) error {
	r.onTitle = sink.Title
	if r.title != "" || len(state.hashes) == 0 { // what was on the air before a broken line still is, until the station says more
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
		} else if now.Sub(start) > burstDuration && r.isDrained(f) {
			proxy.Sleep(ctx, pollInterval)
		}
	}
	return ctx.Err()
}

// resume gives away what has been on the air since the seam.
func (r *Reader) resume(state *ResumeState, sink Sink) error {
	var burst []*frame
	for start, size := time.Now(), 0; time.Since(start) < burstDuration && size < maxBurstSize; {
		f, err := r.next()
		if err != nil {
			return err
		}
		burst = append(burst, &frame{bytes.Clone(f.data), f.duration, f.format})
		size += len(f.data) + 80 // with the frame struct
	}
	now := time.Now()
	burst = unplayed(burst, state.hashes, now.Sub(state.lastFrameAt))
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

// missing is what of some frames has not been heard. Where that cannot be told it is the newest, as many as were missed.
func unplayed(burst []*frame, hashes []uint64, outage time.Duration) []*frame {
	sums := make([]uint64, len(burst))
	for i, f := range burst {
		sums[i] = maphash.Bytes(seed, f.data)
	}
	for end := len(burst); end >= len(hashes); end-- {
		if slices.Equal(sums[end-len(hashes):end], hashes) {
			return burst[end:]
		}
	}
	from := len(burst)
	for ; from > 0 && outage > 0; from-- {
		outage -= burst[from-1].duration
	}
	return burst[from:]
}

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
	heard []uint64  // the newest frames, oldest first
	at    time.Time // when the newest one came
}

const (
	// certain is how many frames have to be the same for two answers to be of one station.
	certain = 8
	// settles is how long the sound that a server sends at once, as it begins, is waited for.
	settles = 300 * time.Millisecond
	// maxBurstSize bounds the buffered burst in bytes. Icecast sends 64 KiB by default.
	maxBurstSize = 4 << 20
	// rest is between two looks at what has come. Servers send each frame by itself, and to wake up for it costs more than to read it.
	rest = 500 * time.Millisecond
	// ahead is by how much a server may be ahead of time. One that sends a file is read as it plays.
	ahead = 30 * time.Second
)

var seed = maphash.MakeSeed()

func (m *ResumeState) note(f *frame, now time.Time) {
	if m.at = now; len(m.heard) == certain {
		m.heard = slices.Delete(m.heard, 0, 1)
	}
	m.heard = append(m.heard, maphash.Bytes(seed, f.data))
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
func (s *Reader) Run(ctx context.Context, seam *ResumeState, to Sink) error {
	s.tellTo = to.Title
	if s.title != "" || len(seam.heard) == 0 { // what was on the air before a broken line still is, until the station says more
		to.Title(s.title)
	}
	if len(seam.heard) > 0 {
		if err := s.resume(seam, to); err != nil {
			return err
		}
	}
	began := time.Now()
	for before := s.played; ctx.Err() == nil; {
		f, err := s.next()
		if err != nil {
			return err
		}
		now := time.Now()
		seam.note(f, now)
		s.give(f, now, to)
		if early := s.played - before - now.Sub(began) - ahead; early > 0 {
			proxy.Sleep(ctx, early)
		} else if now.Sub(began) > settles && s.exhausted(f) {
			proxy.Sleep(ctx, rest)
		}
	}
	return ctx.Err()
}

// resume gives away what has been on the air since the seam.
func (s *Reader) resume(seam *ResumeState, to Sink) error {
	var held []*frame
	for began, size := time.Now(), 0; time.Since(began) < settles && size < maxBurstSize; {
		f, err := s.next()
		if err != nil {
			return err
		}
		held = append(held, &frame{bytes.Clone(f.data), f.lasts, f.of})
		size += len(f.data) + 80 // with the frame struct
	}
	now := time.Now()
	held = missing(held, seam.heard, now.Sub(seam.at))
	for _, f := range held {
		now = now.Add(-f.lasts)
	}
	for _, f := range held {
		now = now.Add(f.lasts)
		seam.note(f, now)
		s.give(f, now, to)
	}
	return nil
}

// missing is what of some frames has not been heard. Where that cannot be told it is the newest, as many as were missed.
func missing(held []*frame, heard []uint64, away time.Duration) []*frame {
	sums := make([]uint64, len(held))
	for i, f := range held {
		sums[i] = maphash.Bytes(seed, f.data)
	}
	for end := len(held); end >= len(heard); end-- {
		if slices.Equal(sums[end-len(heard):end], heard) {
			return held[end:]
		}
	}
	from := len(held)
	for ; from > 0 && away > 0; from-- {
		away -= held[from-1].lasts
	}
	return held[from:]
}

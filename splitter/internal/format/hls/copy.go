package hls

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/media"
)

// Another process can keep a copy of a running muxer, and continue that if the muxer fails. It sends the Progress of
// its copy, gets a Checkpoint with what it lacks, and reads that with ReadCopy.

// Progress says how far a copy reaches, by the ID of each of its muxers.
type Progress map[string]position

type position struct {
	open  int64 // the number of the open segment
	parts int64
}

// Progress returns that of a copy, which may be nil.
func (m *Muxer) Progress() Progress {
	p := Progress{}
	if m == nil {
		return p
	}
	for _, c := range m.withLadder() {
		p[c.ID()] = position{c.open().number, int64(c.partCount)}
	}
	return p
}

// String encodes p for ParseProgress.
func (p Progress) String() string {
	var all []string
	for id, at := range p {
		all = append(all, fmt.Sprint(id, " ", at.open, " ", at.parts))
	}
	return strings.Join(all, ",")
}

// ParseProgress decodes the result of Progress.String. It leaves out invalid entries, whose muxers are then sent whole.
func ParseProgress(text string) Progress {
	p := Progress{}
	for entry := range strings.SplitSeq(text, ",") {
		var id string
		var at position
		if _, err := fmt.Sscan(entry, &id, &at.open, &at.parts); err == nil {
			p[id] = at
		}
	}
	return p
}

// AwaitProgress waits until the muxer or its ladder has a segment that a copy lacks, or a part while wantsParts is
// true. It also returns when a muxer has ended, and after the timeout of a blocking reload.
func (m *Muxer) AwaitProgress(ctx context.Context, copied Progress, wantsParts func() bool) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var wg sync.WaitGroup
	defer wg.Wait()
	for _, c := range m.withLadder() {
		at, isKnown := copied[c.ID()]
		hasNews := func(s *playlistSnapshot) bool {
			hasPart := s.partCount() > at.parts && wantsParts()
			return !isKnown || s.open().number > at.open || hasPart
		}
		wg.Go(func() {
			defer cancel()
			c.wait(ctx, c.blockTimeout(), hasNews) // an error is news too
		})
	}
}

// Checkpoint returns what a copy lacks of the muxer and its ladder, for WriteTo alone. The muxer must have a playlist.
// Checkpoint must not be called concurrently with Add.
func (m *Muxer) Checkpoint(copied Progress) (c *Muxer) {
	l := NewLadder(m.opt)
	for _, member := range m.withLadder() {
		c = member.since(copied[member.ID()])
		if m.ladder != nil {
			l.add(c)
			l.SetAligned(m.ladder.IsAligned())
		}
	}
	return c
}

// since returns the checkpoint of one muxer. It ends with the last complete part.
func (m *Muxer) since(at position) *Muxer {
	c := New(m.opt)
	c.id, c.muxerState = m.id, m.muxerState
	c.served.Store(m.served.Load())
	c.splices.Pending = slices.Clone(m.splices.Pending)
	first := slices.IndexFunc(m.segments, func(g segment) bool { return g.number == at.open })
	c.segments = slices.Clone(m.segments[max(first, 0):])
	c.open().forgetPending()
	if first >= 0 {
		isCopied := func(p partialSegment) bool { return int64(p.number) < at.parts }
		c.segments[0].parts = slices.DeleteFunc(slices.Clone(c.segments[0].parts), isCopied)
	}
	c.openState, c.oldest = m.afterLastPart(), new(m.segments[0].number)
	c.current.Store(m.current.Load()) // for Ladder.Members
	return c
}

// member returns the muxer with a name in the ladder of m, or m itself for "". Either may be nil.
func (m *Muxer) member(name string) *Muxer {
	if m == nil {
		return nil
	}
	all := m.withLadder()
	if i := slices.IndexFunc(all, func(o *Muxer) bool { return o.name == name }); i >= 0 {
		return all[i]
	}
	return nil
}

// prepend completes a decoded checkpoint with the segments and parts of the last copy, which may be nil.
func (m *Muxer) prepend(last *Muxer, oldest int64) {
	if last == nil || last.ID() != m.ID() || last.open().number != m.segments[0].number {
		return
	}
	g, begun := &m.segments[0], last.open()
	g.parts = slices.Concat(begun.parts, g.parts)
	g.size += begun.size
	g.extraSize += begun.extraSize
	g.duration += begun.duration
	for i := range m.segments {
		if m.segments[i].initNumber == begun.initNumber {
			m.segments[i].init = begun.init
		}
	}
	complete := last.segments[:len(last.segments)-1]
	expired := min(max(oldest-complete[0].number, 0), int64(len(complete)))
	m.segments = slices.Concat(complete[expired:], m.segments)
}

// Size returns the bytes of media in a copy, with all of its ladder.
func (m *Muxer) Size() (n int64) {
	for _, c := range m.withLadder() {
		for i := range c.segments {
			n += c.segments[i].size + c.segments[i].extraSize
		}
	}
	return n
}

// IsFinal reports whether all files of a copy are those of the original. Converted audio and subtitles may reach the
// original after their segments were copied.
func (m *Muxer) IsFinal() bool {
	isLate := func(t mp4.ProgramTrack) bool { return t.IsDerived || t.Kind == media.Text }
	return !slices.ContainsFunc(m.withLadder(), func(c *Muxer) bool {
		p := c.current.Load().program()
		return p != nil && slices.ContainsFunc(p.Tracks, isLate)
	})
}

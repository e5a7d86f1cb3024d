package mpegts

import (
	"maps"
	"slices"

	"weir/splitter/internal/media"
)

// A Joiner makes one transport stream of stored segments. Its state between two segments is small, so that a copy can
// produce the same bytes again from there. The zero value is ready to use.
type Joiner struct {
	counters map[uint16]byte // the last continuity_counter, by PID; replaced, never modified
	pmt      string
	version  byte // of the PMT
}

// Mux returns the frames of a segment as TS packets that start with the PAT and the PMT, and the tracks that they
// carry. The frames must be in DTS order. The result still has to pass through Continue.
func (j *Joiner) Mux(tracks []media.Track, frames []media.Frame) (ts []byte, carried []media.Track, err error) {
	p, err := NewPackager(tracks)
	if err != nil {
		return nil, nil, err
	}
	m := p.muxer
	if j.pmt != "" && j.pmt != string(m.pmtBody) {
		j.version++
	}
	j.pmt, m.pmt.version = string(m.pmtBody), j.version
	m.lastPSI = -psiInterval
	return p.muxAll(frames), p.tracks, nil
}

// muxAll returns the packets of all frames whose tracks the packager carries.
func (p *Packager) muxAll(frames []media.Frame) []byte {
	first := p.tail
	for i := range frames {
		if slices.ContainsFunc(p.tracks, func(t media.Track) bool { return t.ID == frames[i].Track }) {
			p.WriteFrame(&frames[i])
		}
	}
	var bursts [][]byte
	for b := first.After(); b != nil; b = b.After() {
		bursts = append(bursts, b.Bytes)
	}
	for _, a := range p.muxer.audio {
		bursts = append(bursts, a.appendPending(nil, false))
	}
	return slices.Concat(bursts...)
}

// Continue shifts the continuity counters of a segment so that they follow those of the previous one.
func (j *Joiner) Continue(ts []byte) {
	const nullPID = 0x1fff
	type pidState struct {
		shift, last byte
		isSeen      bool
	}
	var all [nullPID + 1]pidState
	counters := map[uint16]byte{}
	maps.Copy(counters, j.counters)
	for p := range slices.Chunk(ts, packetSize) {
		pid := pidOf(p)
		s := &all[pid]
		if !s.isSeen && pid != nullPID {
			if last, ok := counters[pid]; ok {
				s.shift = last + p[3]>>4&1 - p[3] // only a packet with a payload counts
			}
			s.isSeen, counters[pid] = true, 0
		}
		s.last = (p[3] + s.shift) & 15
		p[3] = p[3]&0xf0 | s.last
	}
	for pid := range counters {
		if all[pid].isSeen {
			counters[pid] = all[pid].last
		}
	}
	j.counters = counters
}

// A TableTracker keeps the newest PAT and PMTs of a transport stream, so that it can be cut at any keyframe. The zero
// value is ready to use.
type TableTracker struct {
	psi     psiParser
	packets map[uint16][]byte // by PID
	hasEIT  bool
}

const (
	eitPID = 0x12 // ETSI EN 300 468 §5.1.3
	// maxTableSize bounds the packets that a TableTracker keeps of one PID.
	maxTableSize = 16 * packetSize
)

// Observe takes the stream's next packet.
func (t *TableTracker) Observe(p []byte) {
	pid := pidOf(p)
	t.hasEIT = t.hasEIT || pid == eitPID
	if !t.psi.isPSI(pid) {
		return
	}
	if t.psi.consume(p) && pid == patPID || t.packets == nil {
		t.packets = map[uint16][]byte{}
	}
	kept := t.packets[pid]
	if t.psi.startsTable(p) {
		kept = kept[:0]
	}
	t.packets[pid] = append(kept[max(0, len(kept)+packetSize-maxTableSize):], p...)
}

// AppendTables appends the packets of the PAT and the PMTs to b.
func (t *TableTracker) AppendTables(b []byte) []byte {
	for _, pid := range slices.Sorted(maps.Keys(t.packets)) {
		b = append(b, t.packets[pid]...)
	}
	return b
}

// HasExtras reports whether the stream has more than one program's video and audio in codecs that a Demuxer supports:
// other codecs, subtitles, data, further programs, scrambling, or a program guide.
func (t *TableTracker) HasExtras() bool {
	programs, videos := 0, 0
	for _, p := range t.psi.programs {
		programs += min(len(p.streams), 1)
		for _, e := range p.streams {
			if e.isVideo() {
				videos++
			}
			isScrambled := len(caPIDs(p.descriptors))+len(caPIDs(e.descriptors)) > 0
			if e.format() == nil || isScrambled {
				return true
			}
		}
	}
	return t.hasEIT || max(programs, videos) > 1
}

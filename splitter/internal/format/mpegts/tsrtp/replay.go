package tsrtp

import (
	"hash/crc32"
	"slices"
	"time"

	"weir/splitter/internal/media/codec"
)

const (
	// maxReplay is how far in the past a connection may start for its packets to count as a replay, in 90 kHz ticks.
	maxReplay = 60 * ClockRate
	// replayTimeout is how long viewers may have to wait for the end of a replay. Providers send it in a burst. A
	// source that starts the same file again in real time would freeze the video for as long as it had played.
	replayTimeout = 6 * time.Second
	// maxHeldReplay is how many bytes of a suspected replay are kept, to be delivered if it turns out to be none.
	maxHeldReplay = 2 << 20
	// maxPESHistory is how many PES packets are remembered per PID, at 8 bytes each: over a minute at 60 frames per
	// second.
	maxPESHistory = 4096
)

// A pesID identifies a PES packet. The timestamp alone does not, because a restarted encoder uses the same ones again.
type pesID struct {
	pts      uint32 // modulo 2^32
	checksum uint32 // of the first bytes of the payload
}

// parsePESID returns the ID of the PES packet that starts in the TS packet p, if one with a PTS does.
func parsePESID(p []byte) (id pesID, ok bool) {
	if !codec.TSStartsUnit(p) || p[3]&0xc0 != 0 { // scrambled
		return id, false
	}
	b := codec.TSPayload(p)
	if len(b) < 14 || string(b[:3]) != "\x00\x00\x01" || b[7]&0x80 == 0 {
		return id, false
	}
	id.pts = uint32(codec.PESTimestamp(b[9:]))
	b = b[min(9+int(b[8]), len(b)):]
	id.checksum = crc32.ChecksumIEEE(b[:min(len(b), 128)]) // fewer bytes than a PCR leaves room for
	return id, true
}

// A pesHistory lists the PES packets that were last delivered on one PID, without a gap between them.
type pesHistory struct {
	starts  []pesID
	packets int // TS packets with a payload that were delivered of the last one
	left    int // how many of those a replay has yet to repeat, or unknownLeft before it has reached them
}

const unknownLeft = -1

// record adds a delivered TS packet that has a payload.
func (h *pesHistory) record(p []byte) {
	if id, ok := parsePESID(p); ok {
		if len(h.starts) == maxPESHistory {
			h.starts = slices.Delete(h.starts, 0, maxPESHistory/8)
		}
		h.starts, h.packets = append(h.starts, id), 0
	}
	h.packets++
}

// A reconnectOverlapFilter drops the packets with which a new connection repeats the end of the previous one. Many IPTV
// providers start each connection some seconds in the past. Each PID continues with the first packet that it has not
// delivered.
type reconnectOverlapFilter struct {
	pids        *pidStateTable
	hasRepeated bool // a PES packet of the history has arrived; the Splicer clears it
	hasMatched  bool // some PID has reached the last PES packet that it had delivered
	hasCaughtUp bool // new packets have followed that
	isOver      bool // all further packets pass

	since    time.Time // arrival of the first packet
	farthest int32     // the largest distance of a repeated PES packet from its PID's last one, at 90 kHz
	nearest  int32     // the latest such distance
	held     []byte    // the packets dropped last
	tablesAt int       // offset in held after the last packet of a PES packet
	out      []byte
}

// filter returns the packets of ts that are new. If the connection turns out not to be a replay, those include the
// packets that were held back. The result is valid until the next call.
func (r *reconnectOverlapFilter) filter(ts []byte, now time.Time) []byte {
	if r.since.IsZero() {
		r.since = now
	}
	if r.isTooSlow(now.Sub(r.since)) {
		r.isOver = true
	}
	r.out = r.out[:0]
	for ; len(ts) > 0 && !r.isOver; ts = ts[PacketSize:] {
		r.filterPacket(ts[:PacketSize])
	}
	if r.isOver && !r.hasMatched {
		return append(r.held, ts...)
	}
	return append(r.out, ts...)
}

// isTooSlow reports whether the replay, at its pace so far, lasts longer than replayTimeout.
func (r *reconnectOverlapFilter) isTooSlow(elapsed time.Duration) bool {
	return elapsed > replayTimeout || !r.hasMatched && elapsed > time.Second &&
		elapsed.Seconds()*float64(r.farthest) >= replayTimeout.Seconds()*float64(r.farthest-r.nearest)
}

func (r *reconnectOverlapFilter) filterPacket(p []byte) {
	st := r.pids.of(p)
	isPES := st != nil && len(st.starts) > 0
	if st != nil && !isPES && !r.hasMatched {
		_, r.isOver = parsePESID(p) // media on a new PID
	}
	switch isNew := isPES && !r.isRepeated(st, p); {
	case isNew && !r.hasCaughtUp:
		r.hasCaughtUp = true
		r.out, r.held = append(append(r.out, r.held[r.tablesAt:]...), p...), nil
	case isNew, !isPES && r.hasCaughtUp:
		r.out = append(r.out, p...)
	case !r.hasCaughtUp:
		if len(r.held) >= maxHeldReplay {
			r.held, r.tablesAt = r.held[:0], 0
		}
		if r.held = append(r.held, p...); isPES {
			r.tablesAt = len(r.held)
		}
	}
}

// isRepeated reports whether a packet of a PID with PES packets is held back. It ends the replay at a PES packet that
// contradicts the history.
func (r *reconnectOverlapFilter) isRepeated(st *pidState, p []byte) bool {
	if st.left == 0 {
		return false
	}
	if id, ok := parsePESID(p); ok {
		last := st.starts[len(st.starts)-1]
		behind := int32(last.pts - id.pts)
		// The history says nothing about older frames. With B-frames, those may have a later PTS than its first.
		isOlder := behind > 0 && behind < maxReplay && int32(id.pts-st.starts[0].pts) < ClockRate
		isKnown := slices.Contains(st.starts, id)
		r.hasRepeated = r.hasRepeated || isKnown
		switch {
		case id == last:
			st.left, st.isTruncated, r.hasMatched = st.packets, false, true
		case isOlder, isKnown:
			r.farthest, r.nearest = max(r.farthest, behind), behind
		case r.hasMatched:
			st.left = 0
			return false
		default:
			r.isOver = true
		}
	}
	if st.left > 0 && p[3]&0x10 != 0 {
		st.left--
	}
	return true
}

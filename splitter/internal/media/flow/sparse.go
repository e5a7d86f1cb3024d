package flow

import (
	"bytes"
	"encoding/binary"
	"time"

	"weir/proxy/format/rtp"
)

// A sparse track may be silent for minutes, and its timestamps may lie ahead or behind. It therefore has no clock and
// no sender reports: its timestamps are those of the lead track, and are rewritten with that track's offsets.

// maxHeldSparse bounds the bytes of sparse packets that wait for the lead track of a new source.
const maxHeldSparse = 128 << 10

// heldSparsePackets wait until the offsets of the lead track are known.
type heldSparsePackets struct {
	packets []sparsePacket
	size    int
}

type sparsePacket struct {
	track int
	data  []byte
}

// lead returns the track whose timestamps sparse tracks use, or nil.
func (c *mediaClock) lead() *rtpTrackState {
	if len(c.tracks) == 0 {
		return nil
	}
	return c.tracks[0]
}

// ingestSparse handles a packet of a sparse track.
func (f *Flow) ingestSparse(i int, pkt []byte, now time.Time) {
	switch lead := f.clock.lead(); {
	case lead != nil && lead.started:
		f.storeSparse(i, pkt, now)
	case f.sparse.size+len(pkt) > maxHeldSparse:
		f.dropped++
	default:
		f.sparse.packets = append(f.sparse.packets, sparsePacket{i, bytes.Clone(pkt)})
		f.sparse.size += len(pkt)
	}
}

// releaseSparse stores the held packets once the lead track has started.
func (f *Flow) releaseSparse(now time.Time) {
	if f.sparse.packets == nil || !f.clock.lead().started {
		return
	}
	for _, p := range f.sparse.packets {
		f.storeSparse(p.track, p.data, now)
	}
	f.sparse = heldSparsePackets{}
}

// storeSparse stores a packet, which is published with the next burst.
func (f *Flow) storeSparse(i int, pkt []byte, now time.Time) {
	t, lead := f.tracks[i], f.clock.lead()
	f.noteUse(i)
	b := f.append(uint8(2*i), pkt)
	t.packets++
	b[1] = b[1]&0x80 | byte(f.media[i].PayloadType)
	binary.BigEndian.PutUint16(b[2:], uint16(t.packets))
	binary.BigEndian.PutUint32(b[8:], t.num.SSRC)
	if lead.line != nil { // in MPEG-TS, the PTS is never rewritten
		binary.BigEndian.PutUint32(b[4:], lead.num.MapTimestamp(rtp.Timestamp(pkt)))
	}
	f.setShift(lead.shift)
	f.forward(i, b, false, now)
}

// UsedTracks returns the set of tracks that have stored a packet. Bit i stands for track i of Session.
// It shows which sparse tracks are more than declared.
func (f *Flow) UsedTracks() (set uint32) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for i, t := range f.tracks {
		if t.packets > 0 {
			set |= 1 << i
		}
	}
	return set
}

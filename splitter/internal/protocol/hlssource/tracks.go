package hlssource

import (
	"encoding/binary"
	"sync"
	"sync/atomic"
	"time"

	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
	"weir/splitter/internal/format/mpegts/tsrtp"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/frames"
)

// maxTracks is the most tracks of an SDP.
const maxTracks = 32

// A trackList holds the tracks of a source. It only grows. A track that is added after the source has opened reaches
// only a live.TrackAddingSink.
type trackList struct {
	desc *sdp.Session // of the tracks at open
	warn func(text string)
	// tsOffset is the current span.offset of MPEG-TS that is passed through, as a time.Duration. That keeps its own
	// timestamps, so the offset is removed from those of the other tracks.
	tsOffset atomic.Int64

	mu      sync.Mutex
	tracks  []media.Track
	sink    live.Sink    // set before any track is written
	newDesc *sdp.Session // of all tracks, once they differ from desc
}

// add appends a track. The result drops its frames if the list is full.
func (l *trackList) add(t media.Track) *outputTrack {
	l.mu.Lock()
	defer l.mu.Unlock()
	if t.Codec.IsSparse() {
		t.ClockRate = l.tracks[0].ClockRate
	} else if len(l.tracks) > 0 {
		t.IsSidecar = l.tracks[0].Codec == media.MPEGTS
	}
	t.ID = len(l.tracks)
	if t.ID < maxTracks {
		l.tracks = append(l.tracks, t)
	}
	if l.desc != nil {
		l.newDesc, _ = l.describe() // fails only for a track that the demuxers do not produce
		l.announceLocked()
	}
	return &outputTrack{Track: t, list: l}
}

func (l *trackList) describe() (*sdp.Session, error) {
	return media.Describe(l.tracks, func(i int) int {
		if l.tracks[i].Codec == media.MPEGTS {
			return 33 // RFC 3551 §6
		}
		return payloadType(i)
	})
}

func payloadType(track int) int { return 96 + track }

// announce passes the added tracks to the sink. It is repeated, because a standby connection has no flow yet.
func (l *trackList) announce() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.announceLocked()
}

func (l *trackList) announceLocked() {
	if sink := l.addingSink(); sink != nil && l.newDesc != nil {
		sink.SetTracks(l.newDesc)
	}
}

// addingSink returns the sink if it takes further tracks, and otherwise nil.
func (l *trackList) addingSink() live.TrackAddingSink {
	sink, _ := l.sink.(live.TrackAddingSink)
	return sink
}

// An outputTrack is an entry of a trackList. One goroutine writes it.
type outputTrack struct {
	media.Track
	list   *trackList
	seq    uint16
	sparse frames.Packetizer
}

// sink returns where the track's packets go, or nil.
func (t *outputTrack) sink() live.Sink {
	switch {
	case t.list.sink == nil:
	case t.ID >= maxTracks:
		t.list.warn("the source has more than 32 tracks; the others are left out")
	case t.list.addingSink() != nil || t.ID < len(t.list.desc.Media):
		return t.list.sink
	}
	return nil
}

// forward delivers an RTP packet with a header of this track.
func (t *outputTrack) forward(pkt []byte, pts time.Duration) {
	if sink := t.sink(); sink != nil {
		t.seq++
		rate := t.ClockRate
		if t.IsSidecar {
			rate = tsrtp.ClockRate
		}
		rewriteHeader(pkt, t.ID, t.seq, uint32(rtp.Ticks(pts-time.Duration(t.list.tsOffset.Load()), rate)))
		sink.Packet(t.ID, pkt, time.Now())
	}
}

const largeMetadataWarning = "timed metadata of the source is too large, and is left out"

// writeSparse delivers a frame of a sparse track.
func (t *outputTrack) writeSparse(data []byte, pts, duration time.Duration) {
	if !t.sparse.WriteSparse(data, duration, 0, func(pkt []byte) { t.forward(pkt, pts) }) {
		t.list.warn(largeMetadataWarning)
	}
}

func rewriteHeader(pkt []byte, track int, seq uint16, ts uint32) {
	pkt[1] = pkt[1]&0x80 | byte(payloadType(track))
	binary.BigEndian.PutUint16(pkt[2:], seq)
	binary.BigEndian.PutUint32(pkt[4:], ts)
	binary.BigEndian.PutUint32(pkt[8:], uint32(track)+1)
}

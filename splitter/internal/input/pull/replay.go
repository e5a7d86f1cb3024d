package pull

import (
	"hash/crc32"
	"slices"
	"time"

	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
)

// An RTSP server with a GOP cache starts each session with its last GOP, also if its encoder has stopped. It renumbers
// the packets, so a replay is recognized by their payloads.

const (
	// maxReplayPackets bounds the checksums of one track, and maxReplaySize the bytes that are held back. They are
	// those of a flow's GOP cache.
	maxReplayPackets = 16384
	maxReplaySize    = 8 << 20
	// maxReplayDuration is how long a replay may take. A still picture may have the same payloads, but in real time.
	maxReplayDuration = time.Second
)

// A replayFilter leaves out the packets of a new session that the previous ones have delivered.
type replayFilter struct {
	video int // the first video track
	codec rtp.Codec
	sums  [][]uint32 // by track: of the payloads since the start of the last keyframe
	whole int        // how many of the video's belong to complete frames
	keyTS uint32

	// These are set while a session may be replaying.
	next     []int // by track: the index in sums that is expected, or -1 once the track is new
	held     [][]byte
	heldSize int
	began    time.Time
}

// A replaySink receives what a replayFilter passes on.
type replaySink interface {
	Packet(track int, pkt []byte, now time.Time)
	// Resume is called before the frames that continue a replayed GOP.
	Resume()
}

// connect returns the filter for a new session, which is f if the tracks are alike. It returns nil for a stream without
// keyframes, and for MPEG-TS, which has its splicer. f may be nil.
func (f *replayFilter) connect(s *sdp.Session) *replayFilter {
	video := slices.IndexFunc(s.Media, func(m sdp.Media) bool { return m.Type == "video" && m.IsPlayable() })
	if video < 0 {
		return nil
	}
	codec := rtp.CodecOf(s.Media[video].Encoding)
	if codec == rtp.Other || codec == rtp.MP2T {
		return nil
	}
	if f == nil || f.video != video || f.codec != codec || len(f.sums) != len(s.Media) {
		return &replayFilter{video: video, codec: codec, sums: make([][]uint32, len(s.Media))}
	}
	f.stopMatching()
	f.sums[video] = f.sums[video][:f.whole]
	if f.whole > 0 {
		f.next = make([]int, len(f.sums))
	}
	return f
}

func (f *replayFilter) stopMatching() { f.next, f.held, f.heldSize, f.began = nil, nil, 0, time.Time{} }

// filter passes a packet to the sink, unless it is a replay or may be one.
func (f *replayFilter) filter(track int, pkt []byte, now time.Time, to replaySink) {
	payload := rtp.Payload(pkt)
	if payload == nil || track >= len(f.sums) {
		to.Packet(track, pkt, now)
		return
	}
	sum := crc32.ChecksumIEEE(payload)
	if f.next != nil && f.began.IsZero() {
		f.began = now
	}
	switch {
	case f.next == nil || f.next[track] < 0:
	case track != f.video:
		if f.skipOther(track, sum, now) {
			return
		}
	case f.holdVideo(pkt, sum, now):
		return
	default:
		f.endVideo(now, to)
	}
	f.record(track, pkt, sum)
	to.Packet(track, pkt, now)
}

// skipOther reports whether a packet of another track is a replay. The server's GOP may begin with another packet.
func (f *replayFilter) skipOther(track int, sum uint32, now time.Time) bool {
	i := slices.Index(f.sums[track][f.next[track]:], sum)
	if i < 0 || now.Sub(f.began) > maxReplayDuration {
		f.next[track] = -1
		return false
	}
	f.next[track] += i + 1
	return true
}

// holdVideo reports whether a packet continues the replay. It is kept until all of the last GOP has been repeated,
// since the frames after an identical keyframe may still differ.
func (f *replayFilter) holdVideo(pkt []byte, sum uint32, now time.Time) bool {
	i := f.next[f.video]
	if i == f.whole || now.Sub(f.began) > maxReplayDuration || f.heldSize+len(pkt) > maxReplaySize {
		return false
	}
	if sum == f.sums[f.video][i] {
		f.next[f.video]++
	} else if !f.codec.IsFramePrefix(rtp.Payload(pkt)) { // a server may add parameter sets
		return false
	}
	f.held, f.heldSize = append(f.held, slices.Clone(pkt)), f.heldSize+len(pkt)
	return true
}

// endVideo is called before the first video packet that is no replay.
func (f *replayFilter) endVideo(now time.Time, to replaySink) {
	held := f.held
	if f.next[f.video] == f.whole {
		f.next[f.video], f.held = -1, nil
		f.keyTS = rtp.Timestamp(held[0])
		to.Resume()
		return
	}
	f.stopMatching()
	f.forget()
	for _, pkt := range held {
		f.filter(f.video, pkt, now, to)
	}
}

func (f *replayFilter) forget() {
	for i := range f.sums {
		f.sums[i] = f.sums[i][:0]
	}
	f.whole = 0
}

// record notes a packet that is passed on.
func (f *replayFilter) record(track int, pkt []byte, sum uint32) {
	hasGOP := len(f.sums[f.video]) > 0
	if track == f.video && (!hasGOP || rtp.Timestamp(pkt) != f.keyTS) && f.codec.IsKey(rtp.Payload(pkt)) {
		f.stopMatching()
		f.forget()
		f.keyTS, hasGOP = rtp.Timestamp(pkt), true
	}
	if len(f.sums[track]) == maxReplayPackets {
		f.stopMatching()
		f.forget()
	} else if hasGOP {
		f.sums[track] = append(f.sums[track], sum)
	}
	if track == f.video && rtp.Marker(pkt) {
		f.whole = len(f.sums[track])
	}
}

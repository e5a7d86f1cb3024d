package webrtc

import (
	"sync/atomic"

	"weir/proxy/format/rtp"
)

// A packetLog keeps the last GOP, and at least historySeconds for retransmissions, within the other two limits. A
// viewer must not retransmit a packet that is 2^15 packets old; see dtlssrtp.Keys.Encrypt.
const (
	historySeconds = 2
	maxLogBytes    = 8 << 20
	maxLogPackets  = 16 << 10
)

// A packet is what all viewers share of an RTP packet. It never changes.
type packet struct {
	payload   []byte
	timestamp int64 // the track's RTP timestamp, extended so that it does not wrap around
	frame     uint32
	marker    bool
}

// A window is the content of a packetLog at one time. A position counts the packets since the log began.
type window struct {
	packets []packet
	first   int64 // position of packets[0]
	key     int64 // position of the last keyframe; less than first if there is none
	bytes   int
	gopRate float64 // bytes per second in the last complete GOPs; 0 if there are none yet
}

func (w *window) end() int64                { return w.first + int64(len(w.packets)) }
func (w *window) has(position int64) bool   { return position >= w.first && position < w.end() }
func (w *window) at(position int64) *packet { return &w.packets[position-w.first] }

// ticks returns the time from the first packet to the last.
func (w *window) ticks() int64 {
	return w.packets[len(w.packets)-1].timestamp - w.packets[0].timestamp
}

// byteRate returns the bytes per second of a video track. Whole GOPs are the better measure, since a keyframe may be
// most of one.
func (w *window) byteRate() float64 {
	if w.gopRate > 0 || len(w.packets) == 0 {
		return w.gopRate
	}
	return float64(w.bytes) * videoClockRate / float64(max(w.ticks(), videoClockRate/2))
}

// A packetLog holds the recent packets of one track. It is the GOP cache, the send queue and the retransmission buffer
// of all viewers. It has one writer, and readers take no lock.
type packetLog struct {
	clockRate int
	published atomic.Pointer[window]

	window
	last packet
	// gopBytes have been added since the keyframe with the timestamp gopStart.
	gopBytes int
	gopStart uint32
}

func newPacketLog(clockRate int) *packetLog {
	l := &packetLog{clockRate: clockRate, window: window{key: -1}}
	l.publish()
	return l
}

func (l *packetLog) addVideo(f videoFrame) {
	if f.isKey {
		l.measureGOP(f.timestamp)
		l.key = l.end()
	}
	l.last.frame++
	for i, payload := range f.payloads {
		l.add(payload, f.timestamp, i == len(f.payloads)-1)
		l.gopBytes += rtp.HeaderLen + len(payload)
	}
}

// measureGOP updates gopRate at a keyframe. GOPs of less than a second are measured together.
func (l *packetLog) measureGOP(timestamp uint32) {
	switch ticks := int32(timestamp - l.gopStart); {
	case l.key < 0 || ticks < 0:
	case ticks < videoClockRate:
		return
	default:
		l.gopRate = float64(l.gopBytes) * videoClockRate / float64(ticks)
	}
	l.gopBytes, l.gopStart = 0, timestamp
}

// addAudio copies a packet. G.711 and G.722 have one byte per tick, and are split if need be. Opus cannot be.
func (l *packetLog) addAudio(pkt []byte) {
	const maxOpusPayload = 1400
	payload, step := append([]byte{}, rtp.Payload(pkt)...), 960 // 120 ms, the most that browsers take
	if l.clockRate != 8000 {
		if step = maxOpusPayload; len(payload) > step {
			return
		}
	}
	for at := 0; at < len(payload); at += step {
		l.add(payload[at:min(at+step, len(payload))], rtp.Timestamp(pkt)+uint32(at), false)
	}
}

func (l *packetLog) add(payload []byte, timestamp uint32, marker bool) {
	extended := l.last.timestamp + int64(int32(timestamp-uint32(l.last.timestamp)))
	l.last = packet{payload: payload, timestamp: extended, frame: l.last.frame, marker: marker}
	l.packets, l.bytes = append(l.packets, l.last), l.bytes+len(payload)
}

// publish drops what is too old, and makes the rest visible to readers.
func (l *packetLog) publish() {
	for len(l.packets) > 0 && (l.bytes > maxLogBytes || len(l.packets) > maxLogPackets ||
		l.first != l.key && l.ticks() > historySeconds*int64(l.clockRate)) {
		l.bytes -= len(l.packets[0].payload)
		l.packets, l.first = l.packets[1:], l.first+1
	}
	l.published.Store(new(l.window))
}

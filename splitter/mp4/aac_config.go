package mp4

import (
	"bytes"
	"time"

	"weir/proxy/rtp"
	"weir/splitter/frames"
)

// Limits on how long and how much video is held back while the packager waits for the first AAC frame.
const (
	probeTimeout       = 300 * time.Millisecond // of video
	inBandProbeTimeout = 2 * time.Second        // if the SDP has no configuration
	maxProbeSize       = 4 << 20                // in bytes
)

// An aacConfigProbe holds back the start of a stream with video and AAC until the first audio frame. Its ADTS header or
// LATM configuration overrides the SDP, and some players read only the first init segment.
type aacConfigProbe struct {
	audio    *frames.AudioDepacketizer // nil once the look-ahead has ended
	held     []bufferedPacket
	size     int
	firstTS  uint32
	hasVideo bool
}

type bufferedPacket struct {
	pkt   []byte
	track int
}

// startProbe makes the packager hold packets back until the first AAC frame, if the stream has both video and AAC.
func (p *Packager) startProbe() {
	if p.video != nil && p.audio != nil && p.audio.Voice == frames.AAC {
		p.probe.audio = frames.NewAudioDepacketizer(&p.media[p.audio.track])
	}
}

// nextPacket is like PacketReader.Packet, but holds packets back while the packager waits for the first AAC frame. It
// then returns them in order.
func (p *Packager) nextPacket() (pkt []byte, track int) {
	s := &p.probe
	for s.audio != nil {
		if pkt, track = p.src.Packet(); pkt == nil {
			return nil, 0
		}
		s.held, s.size = append(s.held, bufferedPacket{bytes.Clone(pkt), track}), s.size+len(pkt)+sampleOverhead
		if p.endsProbe(pkt, track) || s.size > maxProbeSize {
			p.audio.CopyAACConfig(s.audio)
			s.audio = nil
		}
	}
	if s.held == nil {
		return p.src.Packet()
	}
	next := s.held[0]
	if s.held = s.held[1:]; len(s.held) == 0 {
		s.held = nil
	}
	return next.pkt, next.track
}

// endsProbe reports whether the wait for the first AAC frame ends with pkt: either pkt completes that frame, or its
// video timestamp is past the timeout.
func (p *Packager) endsProbe(pkt []byte, track int) (ends bool) {
	switch s := &p.probe; track {
	case p.audio.track:
		s.audio.Depacketize(pkt, func([]byte, uint32, int) { ends = true })
	case p.video.track:
		if !s.hasVideo {
			s.hasVideo, s.firstTS = true, rtp.Timestamp(pkt)
		}
		waited := p.duration(int64(int32(rtp.Timestamp(pkt) - s.firstTS))).Abs()
		ends = waited > inBandProbeTimeout || waited > probeTimeout && s.audio.Err() == nil
	}
	return ends
}

// followAACConfig updates the init segment if the AAC configuration has changed, and reports whether audio frames can
// be stored under the init segment. In a stream with video, a new init segment must wait for a keyframe. Until then,
// frames can carry a new layout in band, but not a new sample rate.
func (p *Packager) followAACConfig() (fits bool) {
	a := p.audio
	now, isADTS := a.ADTS()
	switch {
	case !a.isOutdated():
	case p.video == nil:
		p.publishAudio()
		p.init = newInitSegment([]*trackConfig{new(a.aac().trackConfig)})
	case p.init == nil:
		a.aac()
	case !isADTS || now.SampleRate() != a.entryADTS.SampleRate():
		return false
	}
	a.frameADTS = now
	return true
}

package mp4

import (
	"bytes"
	"time"

	"weir/splitter/internal/media"
)

// Limits on how long and how much video is held back while the packager waits for the first AAC frame.
const (
	probeTimeout       = 300 * time.Millisecond // of video
	inBandProbeTimeout = 2 * time.Second        // if the SDP has no configuration
	maxProbeSize       = 4 << 20                // in bytes
)

// A startupBuffer holds back the start of a stream with video and audio: until the first video frame, at which the
// audio starts, and for AAC until the first audio frame too. Its ADTS header or LATM configuration overrides the SDP,
// and some players read only the first init segment.
type startupBuffer struct {
	frames             []media.Frame
	size               int
	firstPTS           time.Duration // of the video
	hasVideo, hasAudio bool
}

// hold adds a frame to the startup buffer, and writes all of them if that ends the wait.
func (p *Packager) hold(f *media.Frame) {
	s, a := p.startup, p.audio
	held := *f
	held.Data = bytes.Clone(f.Data)
	s.frames, s.size = append(s.frames, held), s.size+len(f.Data)+sampleOverhead
	switch {
	case f.Audio != nil && !s.hasAudio:
		s.hasAudio, a.params = true, f.Audio
	case f.Video != nil && !s.hasVideo:
		s.hasVideo, s.firstPTS = true, f.PTS
	}
	if !s.hasVideo {
		if s.size > maxProbeSize {
			s.frames, s.size = nil, 0
		}
		return
	}
	if !a.track.IsDerived && s.awaitsAAC(a.params, (f.PTS+f.Duration-s.firstPTS).Abs()) {
		return
	}
	p.startup = nil
	a.start(s.firstPTS)
	for i := range s.frames {
		p.mux(&s.frames[i])
	}
}

// awaitsAAC reports whether the packager goes on waiting for the first AAC frame after the given duration of video.
func (s *startupBuffer) awaitsAAC(params *media.AudioParams, waited time.Duration) bool {
	if params.Codec != media.AAC || s.hasAudio || s.size > maxProbeSize {
		return false
	}
	return waited <= probeTimeout || params.IsPlaceholder && waited <= inBandProbeTimeout
}

// followAACConfig updates the init segment if the AAC configuration has changed, and reports whether audio frames can
// be stored under the init segment. In a stream with video, a new init segment must wait for a keyframe. Until then,
// frames can carry a new layout in band, but not a new sample rate.
func (p *Packager) followAACConfig() (fits bool) {
	a := p.audio
	switch {
	case !a.isOutdated():
	case p.video == nil:
		p.publishAudio()
		p.init = InitSegmentOf(new(a.aac().TrackConfig))
	case p.init == nil:
		a.aac()
	}
	return a.followInBand()
}

// followInBand prepares for frames with the current AAC configuration, and reports whether they can be stored under the
// sample entry.
func (v *audioFormat) followInBand() (fits bool) {
	now := v.params.ADTS
	if v.isOutdated() && (!v.params.FitsADTS || now.SampleRate() != v.entryADTS.SampleRate()) {
		return false
	}
	v.frameADTS = now
	return true
}

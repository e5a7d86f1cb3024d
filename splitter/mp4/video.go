package mp4

import (
	"fmt"

	"weir/splitter/frames"
)

// videoTrack is the state of the packager's video track.
type videoTrack struct {
	*frames.VideoDepacketizer
	track  int
	params *frames.VideoParams // those in the init segment; nil before the first frame
}

// writeVideo handles a video packet, and starts the audio track once there has been a keyframe.
func (p *Packager) writeVideo(pkt []byte) {
	v := p.video
	f := v.Depacketize(pkt)
	if f != nil {
		p.publishFrame(f)
	}
	if v.On && p.audio != nil && !p.audio.started {
		p.audio.start(v.At, v.Rate)
	}
}

// updateInit builds a new init segment from changed parameter sets.
func (p *Packager) updateInit(l *frames.VideoParams) {
	p.video.params = l
	configs := []*trackConfig{videoConfig(l, p.video.Rate)}
	if p.audio != nil {
		if p.audio.isOutdated() {
			p.audio.aac()
		}
		configs = append(configs, new(p.audio.trackConfig))
	}
	if p.init = newInitSegment(configs); p.omittedAudio != "" {
		p.init.Type += fmt.Sprintf("; unheard=%q", p.omittedAudio)
	}
}

// publishFrame publishes a video frame and the pending audio as one fragment.
func (p *Packager) publishFrame(f *frames.AccessUnit) {
	if f.Look != p.video.params || f.Key && p.audio != nil && p.audio.isOutdated() {
		p.updateInit(f.Look)
	}
	runs := []sampleRun{{1, f.Decoded, []sample{{f.Data, int(f.Lasts), int(f.Shown - f.Decoded), f.Key}}}}
	if a := p.audio; a != nil {
		a.fillIfSilent(a.rescale(f.Decoded+f.Lasts, p.video.Rate), p.maxSilence())
		runs = a.drain(runs, 2)
	}
	p.publish(runs, &Fragment{Key: f.Key, IntraRefresh: f.IntraRefresh, Away: f.Away})
}

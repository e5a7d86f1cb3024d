package mp4

import (
	"fmt"

	"weir/splitter/frames"
)

// pictures is the track of pictures.
type videoTrack struct {
	*frames.VideoDepacketizer
	track  int
	params *frames.VideoParams // what the head is of; nil before the first picture
}

// picture takes a packet of pictures.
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

// renew makes a head of the parameter sets that a picture comes with.
func (p *Packager) updateInit(l *frames.VideoParams) {
	p.video.params = l
	configs := []*trackConfig{videoConfig(l, p.video.Rate)}
	if p.audio != nil {
		configs = append(configs, &p.audio.trackConfig)
	}
	if p.init = newInitSegment(configs); p.omittedAudio != "" {
		p.init.Type += fmt.Sprintf("; unheard=%q", p.omittedAudio)
	}
}

// show makes a fragment of a picture.
func (p *Packager) publishFrame(f *frames.AccessUnit) {
	if f.Look != p.video.params {
		p.updateInit(f.Look)
	}
	runs := []sampleRun{{1, f.Decoded, []sample{{f.Data, int(f.Lasts), int(f.Shown - f.Decoded), f.Key}}}}
	if a := p.audio; a != nil {
		a.fillIfSilent(f.Shown+f.Lasts, p.video.Rate)
		runs = a.drain(runs, 2)
	}
	p.publish(runs, f.Key, f.Away)
}

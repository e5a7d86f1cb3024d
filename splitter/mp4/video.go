package mp4

import (
	"fmt"

	"weir/splitter/frames"
)

// pictures is the track of pictures.
type pictures struct {
	*frames.VideoDepacketizer
	track int
	look  *frames.VideoParams // what the head is of; nil before the first picture
}

// picture takes a packet of pictures.
func (p *Packager) picture(pkt []byte) {
	v := p.video
	f := v.Depacketize(pkt)
	if f != nil {
		p.show(f)
	}
	if v.On && p.audio != nil && !p.audio.on {
		p.audio.begin(v.At, v.Rate)
	}
}

// renew makes a head of the parameter sets that a picture comes with.
func (p *Packager) renew(l *frames.VideoParams) {
	p.video.look = l
	forms := []*form{formOf(l, p.video.Rate)}
	if p.audio != nil {
		forms = append(forms, &p.audio.form)
	}
	if p.head = newHead(forms); p.unheard != "" {
		p.head.Type += fmt.Sprintf("; unheard=%q", p.unheard)
	}
}

// show makes a fragment of a picture.
func (p *Packager) show(f *frames.AccessUnit) {
	if f.Look != p.video.look {
		p.renew(f.Look)
	}
	runs := []run{{1, f.Decoded, []sample{{f.Data, int(f.Lasts), int(f.Shown - f.Decoded), f.Key}}}}
	if a := p.audio; a != nil {
		a.fill(f.Shown+f.Lasts, p.video.Rate)
		runs = a.take(runs, 2)
	}
	p.append(runs, f.Key, f.Away)
}

package flv

import (
	"cmp"
	"slices"
	"strconv"
	"time"

	"github.com/bluenviron/gortmplib/pkg/amf0"

	"weir/splitter/internal/media"
)

const (
	// maxFurther limits the tracks of a stream beside its default ones.
	maxFurther   = 15
	warnInterval = 5 * time.Second
)

func (d *Demuxer) tracks() []*track { return append([]*track{&d.video, &d.audio}, d.further...) }

// trackOf returns the track with an ID of Enhanced RTMP, and adds it if it is new. It returns nil if that is left out.
func (d *Demuxer) trackOf(typ TagType, id int) *track {
	switch {
	case id == 0 && typ == Video:
		return &d.video
	case id == 0:
		return &d.audio
	}
	i, isKnown := slices.BinarySearchFunc(d.further, id, func(t *track, id int) int {
		return cmp.Or(t.id-id, int(t.typ)-int(typ))
	})
	switch {
	case isKnown:
	case len(d.further) == maxFurther:
		d.warn("the encoder sends more than 15 further tracks; the others are left out")
		return nil
	default:
		d.further = slices.Insert(d.further, i, &track{id: id, typ: typ})
	}
	return d.further[i]
}

// announceFurther adds the tracks of a type that onMetaData lists under a key.
func (d *Demuxer) announceFurther(metadata amf0.Object, typ TagType, key string) {
	value, _ := metadata.Get(key)
	entries, _ := value.(amf0.Object)
	for _, e := range entries {
		id, err := strconv.ParseUint(e.Key, 10, 8)
		if err != nil {
			continue
		}
		t := d.trackOf(typ, int(id))
		if t == nil {
			continue
		}
		info, _ := e.Value.(amf0.Object)
		video, audio := declaredIn(info)
		t.declared = audio
		if typ == Video {
			t.declared = video
		}
	}
}

// countFurther returns how many further tracks have a format.
func (d *Demuxer) countFurther() (n int) {
	for _, t := range d.further {
		if t.format != nil {
			n++
		}
	}
	return n
}

// furtherTimeout is like timeoutOf for the further tracks that the encoder has announced, or that viewers have. AC-3
// and MP3 have no configuration, so that only their first frame describes them.
func (d *Demuxer) furtherTimeout() time.Duration {
	want := len(d.further)
	if d.Expected != nil {
		audio := slices.DeleteFunc(media.Tracks(d.Expected.Media), func(t media.Track) bool {
			return t.Kind != media.Audio
		})
		want = max(want, len(audio)-1)
	}
	if d.countFurther() >= want || d.at >= unannouncedTimeout {
		return 0
	}
	return unannouncedTimeout
}

// isLeftOut reports whether the frames of a further track are dropped, and warns if so. Unlike a default track, it
// never changes the SDP, since that would interrupt the others.
func (d *Demuxer) isLeftOut(t *track) bool {
	switch {
	case t.format == nil:
		d.warn("a further track is left out: its codec is not supported, or it has no configuration")
	case d.isDescribed && !t.accepts(t.format):
		d.warn("a further track is left out until the encoder reconnects: it started late, or changed its format")
	default:
		return false
	}
	return true
}

func (d *Demuxer) warn(text string) {
	if d.Warn == nil || time.Since(d.warnedAt[text]) < warnInterval {
		return
	}
	if d.warnedAt == nil {
		d.warnedAt = map[string]time.Time{}
	}
	d.warnedAt[text] = time.Now()
	d.Warn(text)
}

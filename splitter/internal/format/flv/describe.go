package flv

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"weir/proxy/format/sdp"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/frames"
)

// How long after the first frame a Demuxer waits for a track that may still come.
const (
	// keyframeTimeout is for video that is announced, or has begun in mid-GOP. A server without a GOP cache, such as
	// nginx-rtmp, sends the sequence header only with the next keyframe. x264's default GOP lasts 10.4 s at 24 fps.
	keyframeTimeout = 11 * time.Second
	// unannouncedTimeout is for a track that the metadata omits, as some cameras do with their audio.
	unannouncedTimeout = 500 * time.Millisecond
	trackTimeout       = 2 * time.Second // for any other
)

// Describe returns the SDP of the stream, or nil while the Demuxer waits for more tracks.
func (d *Demuxer) Describe(now time.Time) (*sdp.Session, error) {
	if d.firstFrame.IsZero() {
		return nil, nil
	}
	video, audio, isExpected := d.expectedFormats()
	if !isExpected {
		video, audio = d.video.format, d.audio.format
	}
	isUnsupported := d.video.isUnsupported() || d.video.unusable == "" && d.audio.isUnsupported()
	switch isWaiting := now.Before(d.deadline()) && d.heldBytes <= maxHeld; {
	case isWaiting && !isExpected, isWaiting && now.Sub(d.firstFrame) < d.furtherTimeout():
		return nil, nil
	case video != nil || audio != nil || d.countFurther() > 0:
		return describe(d.adopt(video, audio)...)
	case isUnsupported:
		return nil, fmt.Errorf("%w: %s", ErrNoTrack, d.Missing())
	}
	return nil, nil // a configuration or a keyframe may still come
}

// deadline returns when Describe stops waiting for further tracks. It is zero before the first frame.
func (d *Demuxer) deadline() time.Time {
	if d.firstFrame.IsZero() {
		return time.Time{}
	}
	deadline := d.firstFrame.Add(max(d.timeoutOf(&d.video), d.timeoutOf(&d.audio), d.furtherTimeout()))
	if !d.waitLimit.IsZero() && d.waitLimit.Before(deadline) {
		return d.waitLimit
	}
	return deadline
}

// timeoutOf returns how long after the first frame it is worth waiting for the format of a track.
func (d *Demuxer) timeoutOf(t *track) time.Duration {
	hasEvidence := t.isAnnounced || t.unusable != ""
	switch {
	case t.format != nil, t.isUnsupported():
		return 0
	case t == &d.video && hasEvidence:
		return keyframeTimeout
	case hasEvidence || !d.hasMetadata:
		return trackTimeout
	case d.at >= unannouncedTimeout: // a server has sent its cached GOP
		return 0
	}
	return unannouncedTimeout
}

// expectedFormats completes a single known default track with the other one of Expected, if that has both. ok is false
// unless viewers of Expected can continue with the result.
func (d *Demuxer) expectedFormats() (video, audio *trackFormat, ok bool) {
	video, audio = d.video.format, d.audio.format
	if d.Expected == nil || video == nil && audio == nil {
		return nil, nil, false
	}
	tracks, want := media.Tracks(d.Expected.Media), &sdp.Session{}
	for _, kind := range []media.Kind{media.Video, media.Audio} {
		if i := slices.IndexFunc(tracks, func(t media.Track) bool { return t.Kind == kind }); i >= 0 {
			want.Media = append(want.Media, d.Expected.Media[tracks[i].ID])
		}
	}
	switch {
	case len(want.Media) != 2:
	case audio == nil && !d.audio.isUnsupported():
		audio = formatOf(&want.Media[1])
	case video == nil && !d.video.isUnsupported():
		video = formatOf(&want.Media[0])
	}
	s, err := describe(video, audio)
	return video, audio, err == nil && sdp.Compatible(want, s, false)
}

// formatOf returns a format that only describes a track, and cannot packetize it.
func formatOf(m *sdp.Media) *trackFormat { return &trackFormat{Track: media.TrackOf(m, 0)} }

// firstPayloadType is that of the first track.
const firstPayloadType = 96

// describe returns the SDP of the formats that are not nil.
func describe(formats ...*trackFormat) (*sdp.Session, error) {
	var tracks []media.Track
	for _, f := range formats {
		if f != nil {
			tracks = append(tracks, f.Track)
		}
	}
	return media.Describe(tracks, func(i int) int { return firstPayloadType + i })
}

// adopt returns the formats of the SDP, given those of the default tracks, and drops the held frames that do not match.
func (d *Demuxer) adopt(video, audio *trackFormat) (all []*trackFormat) {
	d.video.described, d.audio.described = video, audio
	for _, t := range d.further {
		t.described = t.format
	}
	for _, t := range d.tracks() {
		t.isAwaited, t.isWarnedOf, t.hasNext = t.described != t.format, t.unusable != "", false
		if t.described != nil {
			n := len(all)
			t.index = n
			t.out = frames.Packetizer{Type: uint8(firstPayloadType + n), SSRC: uint32(n) + 1, Most: maxPayload}
			all = append(all, t.described.declaring(t.declared))
			if t.typ == Video {
				all[n].Role = media.Alternate
			}
		}
	}
	d.held = slices.DeleteFunc(d.held, func(f frame) bool { return !f.track.accepts(f.format) })
	d.isDescribed, d.isReported = true, false
	return all
}

// accepts reports whether frames in the format f match the track's SDP. The first of an awaited track ends the wait.
func (t *track) accepts(f *trackFormat) bool {
	if t.isAwaited && f.isCompatible(t.described) {
		t.described, t.isAwaited = f, false
	}
	return t.described != nil && f.CanFollow(&t.described.Track)
}

// isCompatible is like CanFollow for a format that another protocol may have worded differently.
func (f *trackFormat) isCompatible(o *trackFormat) bool {
	a, errA := describe(f)
	b, errB := describe(o)
	return errA == nil && errB == nil && sdp.Compatible(a, b, false)
}

func (t *track) isUnsupported() bool {
	return t.unusable != "" && !slices.Contains(FourCCs, string(t.unusable))
}

// Missing describes the tracks that are left out and why, or returns "".
func (d *Demuxer) Missing() string {
	var all []string
	for i, t := range []*track{&d.video, &d.audio} {
		switch name := []string{"video", "audio"}[i]; {
		case t.isUnsupported():
			all = append(all, fmt.Sprintf("the %s (%q) is not supported", name, t.unusable))
		case t.isAwaited, t.format != nil:
		case t.unusable != "":
			all = append(all, fmt.Sprintf("the %s (%q) has no configuration", name, t.unusable))
		case t.isAnnounced:
			all = append(all, fmt.Sprintf("the %s is announced in the metadata, but has not started", name))
		}
	}
	return strings.Join(all, "; ")
}

// warnOfMissing calls OnMissing if the frames of a track have begun to be unusable after Describe.
func (d *Demuxer) warnOfMissing(t *track) {
	isNew := d.isDescribed && !t.isWarnedOf && !t.isAwaited
	if isNew && d.OnMissing != nil {
		t.isWarnedOf = true
		d.OnMissing(d.Missing())
	}
}

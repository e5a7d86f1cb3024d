package rtmp

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/bluenviron/gortmplib/pkg/amf0"

	"weir/splitter/internal/format/flv"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
	"weir/splitter/internal/output/push"
)

// maxGOP is the keyframe interval that Facebook allows, with room for 29.97 fps and jitter.
const maxGOP = 4100 * time.Millisecond

// takes reports whether the server is Weir, or has declared an audio codec as in Enhanced RTMP.
func (c *client) takes(audio media.Codec) bool { return c.greeting.announces(audio) || c.isWeir() }

// announces reports whether connect, or the response to it, declares an audio codec as in Enhanced RTMP.
func (c command) announces(audio media.Codec) bool {
	names := []string{"*", flv.AudioFourCC(audio)}
	for i := range c.args {
		fields := arg[amf0.Object](c.args, i)
		list, _ := fields.Get("fourCcList")
		listed, _ := list.(amf0.StrictArray)
		info, _ := fields.Get("audioFourCcInfoMap")
		abilities, _ := info.(amf0.Object)
		for _, name := range names {
			const canDecode, canForward = 1, 4
			flags, _ := abilities.GetFloat64(name)
			if int(flags)&(canDecode|canForward) != 0 || slices.Contains(listed, any(name)) {
				return true
			}
		}
	}
	return false
}

// isWeir reports whether the server is Weir.
func (c *client) isWeir() bool { return reflect.DeepEqual(c.greeting.args, greeting) }

// trackOf returns the packager's track of a kind, or the zero value.
func trackOf(p *flv.Packager, kind media.Kind) *media.Track {
	return cmp.Or(media.Select(p.Tracks(), kind, media.Any), &media.Track{})
}

// An outgoing is the stream on one connection of a push. It warns of what platforms do not accept.
type outgoing struct {
	*flv.Packager
	push          *push.Push
	takesAnyVideo bool           // the server is Weir or an origin
	isSilenced    bool           // see flv.WithSilence
	canConvert    func() bool    // nil unless the push waits for a conversion to become available
	mustMove      func() bool    // see sender
	fanout        *fanoutConn    // nil unless the server is an origin
	data          *flv.DataRelay // likewise

	problems   []string
	videoTime  uint32        // of the last frame
	gop        time.Duration // since the last keyframe
	hasLongGOP bool
}

// checkCodecs also decides on silence. omission names the tracks that FLV cannot carry, and unconverted says why the
// audio is not AAC although it should be. Both may be zero.
func (o *outgoing) checkCodecs(omission string, unconverted error, addsSilence bool) {
	video, audio := trackOf(o.Packager, media.Video), trackOf(o.Packager, media.Audio)
	isAccepted := audio.IsAAC() || audio.Codec == media.MPEGAudio
	isUnusable := audio.Codec == "" || unconverted != nil && !isAccepted
	o.isSilenced = addsSilence && isUnusable && video.Codec != ""
	problem := "the audio is " + string(audio.Codec)
	if audio.Codec == "" {
		problem = cmp.Or(omission, "the push has no audio")
	}
	if unconverted != nil {
		problem += ", and " + unconverted.Error()
	}
	switch {
	case o.isSilenced && unconverted != nil:
		o.warn(problem + "; the push has silence instead")
	case !o.isSilenced && !isAccepted:
		o.warn(problem + "; platforms such as YouTube may show nothing without AAC or MP3 audio")
	}
	if video.Codec != "" && video.Codec != media.H264 && !o.takesAnyVideo {
		o.warn(fmt.Sprintf("the video is %s; platforms such as Facebook need H.264", codec.Name(string(video.Codec))))
	}
}

// warn adds to the push's last error, so that its alert has all problems.
func (o *outgoing) warn(problem string) {
	o.problems = append(o.problems, problem)
	o.push.Warn(errors.New(strings.Join(o.problems, "; ")))
}

// Jumped records that the push has skipped to a later keyframe.
func (o *outgoing) Jumped() {
	o.push.Warn(errors.New("the connection is too slow, so media was skipped"))
}

// checkGOP measures the keyframe interval, without the outages of the source.
func (o *outgoing) checkGOP(t flv.Tag) {
	const maxFrameInterval = 1100 * time.Millisecond
	if t.Type != flv.Video || o.hasLongGOP || o.takesAnyVideo {
		return
	}
	if step := time.Duration(t.Time-o.videoTime) * time.Millisecond; step <= maxFrameInterval {
		o.gop += step
	}
	if t.IsKey() {
		o.gop = 0
	}
	o.videoTime, o.hasLongGOP = t.Time, o.gop > maxGOP
	if o.hasLongGOP {
		o.warn("the keyframe interval exceeds 4 s, the limit of platforms such as Facebook; set it to 2 s")
	}
}

package media

import (
	"bytes"
	"time"

	"github.com/bluenviron/mediacommon/v2/pkg/codecs/mpeg4audio"

	"weir/splitter/internal/media/codec"
)

// A Frame is one access unit of video, one frame of audio, or one payload of a sparse track. All frames of a stream
// share one timeline.
type Frame struct {
	Track int    // Track.ID
	Data  []byte // an MP4 sample: for H.264 and H.265, NAL units after their four-byte lengths

	PTS, DTS time.Duration
	Duration time.Duration // of video before a gap, that of the previous frame; 0 if unknown

	IsKey          bool // a decoder can start here
	IsIntraRefresh bool // qualifies IsKey: the picture is complete only some frames later
	IsAfterGap     bool // video is missing before it, as after a source outage
	IsLast         bool // the source has stopped after this video frame, so its Duration is a guess

	Video *VideoParams // set for video other than JPEG
	Audio *AudioParams // set for audio

	Promise *Promise // set if Data is silence that stands in for derived audio
}

// AudioParams is the decoder configuration of an audio track, which may change in band. It is immutable.
type AudioParams struct {
	Codec    Codec // AAC also for LATM, and Opus also for MultiOpus
	Channels int   // from the SDP; at least 1

	// Config is the encoded AudioSpecificConfig of AAC, or the channel mapping table of Opus with several streams (RFC
	// 7845 §5.1.1).
	Config   []byte
	AAC      mpeg4audio.AudioSpecificConfig
	ADTS     codec.ADTSConfig // valid if FitsADTS is set
	FitsADTS bool

	IsPlaceholder bool // the real configuration has yet to arrive in band
}

// A Cue is one subtitle.
type Cue struct {
	Start, End time.Duration
	Settings   string // as in WebVTT, such as "line:0"
	Text       string // WebVTT cue text in UTF-8: lines, with <i> and the like, and with & and < escaped
}

// Data returns the cue as the data of a frame, whose PTS and Duration are the cue's times. A frame without a duration
// lasts until the track's next frame, which may have no text.
func (c *Cue) Data() []byte { return []byte(c.Settings + "\n" + c.Text) }

// CueOf returns the cue in a frame of a WebVTT track.
func CueOf(f *Frame) Cue {
	settings, text, _ := bytes.Cut(f.Data, []byte("\n"))
	return Cue{f.PTS, f.PTS + f.Duration, string(settings), string(text)}
}

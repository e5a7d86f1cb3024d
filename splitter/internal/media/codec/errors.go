package codec

import (
	"errors"
	"strings"
)

// The reasons why a track yields no frames.
var (
	ErrNoKeyframe      = errors.New("waiting for a keyframe")
	ErrPacketLoss      = errors.New("waiting for a keyframe without packet loss")
	ErrNoParameterSets = errors.New("no parameter sets yet")
	ErrBadSPS          = errors.New("cannot parse the SPS")
	ErrBadHeader       = errors.New("cannot parse the keyframe's header") // AV1 and VP9
	ErrNoAudioConfig   = errors.New("no usable audio configuration in the SDP or in band")
	ErrBadAudio        = errors.New("the packets contain no usable frames")
)

// A TrackError says why a track yields no frames.
type TrackError struct {
	Media string // "video" or "audio"
	Codec string // as returned by Name
	Err   error  // is or wraps one of the reasons above
}

// NewTrackError returns the error of a track with the given SDP media type and encoding name.
func NewTrackError(media, encoding string, reason error) *TrackError {
	return &TrackError{media, Name(encoding), reason}
}

// Error implements the error interface.
func (e *TrackError) Error() string { return e.Codec + " " + e.Media + ": " + e.Err.Error() }

// Unwrap returns the cause.
func (e *TrackError) Unwrap() error { return e.Err }

var names = map[string]string{
	"H264": "H.264", "H265": "H.265", "MPV": "MPEG-2", "MP4V-ES": "MPEG-4", "JPEG": "MJPEG",
	"MPEG4-GENERIC": "AAC", "MP4A-LATM": "AAC", "MPA": "MPEG", "AC3": "AC-3", "EAC3": "E-AC-3",
	"EC-3": "E-AC-3", "OPUS": "Opus", "MULTIOPUS": "Opus",
	"PCMU": "G.711", "PCMA": "G.711", "G722": "G.722", "": "unknown",
	"X-WEBVTT": "WebVTT", "X-SCTE35": "SCTE-35", "X-ID3": "ID3",
}

// Name returns the common name of a codec, given its encoding name in SDP or, for audio, its RFC 6381 codec string.
func Name(encoding string) string {
	encoding = strings.ToUpper(encoding)
	if name, ok := names[encoding]; ok {
		return name
	}
	return encoding
}

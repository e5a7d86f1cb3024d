// Package stream defines the state of a live stream, which the admin API, metrics, logs and pages all report.
//
// A StateTracker derives it from two inputs: the splitter's pulls, and the balancer's health checks of configured
// sources.
package stream

import (
	"strings"
	"time"
)

// A State says whether a stream's source delivers media.
type State string

// The states of a stream.
const (
	Idle       State = "idle"       // not pulled, and not known to fail
	Connecting State = "connecting" // pulled, but media does not arrive yet
	Live       State = "live"       // media arrives
	Failed     State = "failed"     // lasts through retries, until media arrives
)

// A FailureReason says why a stream has failed.
type FailureReason string

// The reasons for the state Failed.
const (
	Unreachable      FailureReason = "unreachable"
	AuthFailed       FailureReason = "auth_failed"
	NotFound         FailureReason = "not_found"
	Refused          FailureReason = "refused"
	NoMedia          FailureReason = "no_media"
	UnsupportedCodec FailureReason = "unsupported_codec"
)

var descriptions = map[FailureReason]string{
	Unreachable:      "the source is unreachable",
	AuthFailed:       "authentication failed at the source; check the credentials in the source's URL",
	NotFound:         "stream not found at the source; check the path in the source's URL",
	Refused:          "the source refuses the stream; it may have reached its session limit",
	NoMedia:          "the source sends no usable media",
	UnsupportedCodec: "the source has no track with a supported codec",
}

// Description explains the reason. It reveals nothing of the source, so viewers may see it.
func (r FailureReason) Description() string { return descriptions[r] }

// Status is the state of a stream, with its cause.
type Status struct {
	State  State         `json:"state"`
	Reason FailureReason `json:"reason,omitempty"` // set while the state is Failed
	Since  time.Time     `json:"since"`            // of the last change of State or Reason

	LastError   string    `json:"last_error,omitempty"` // without credentials; it stays after a recovery
	LastErrorAt time.Time `json:"last_error_at,omitzero"`
}

// Label returns the state in words, such as "live" or "failed: not found".
func (s Status) Label() string {
	if s.Reason == "" {
		return string(s.State)
	}
	return string(s.State) + ": " + strings.ReplaceAll(string(s.Reason), "_", " ")
}

// A Key identifies a stream to operators.
type Key struct {
	Path  string `json:"path"`
	Query string `json:"query,omitempty"` // without values that may be secret; a configured stream has none
}

// String returns the path and the query as in a URL.
func (k Key) String() string {
	if k.Query == "" {
		return k.Path
	}
	return k.Path + "?" + k.Query
}

// A Track describes one elementary stream. Values that are not known yet are zero.
type Track struct {
	Type       string  `json:"type"`  // the SDP media type, such as "video"
	Codec      string  `json:"codec"` // such as "H.264"
	Width      int     `json:"width,omitempty"`
	Height     int     `json:"height,omitempty"`
	FrameRate  float64 `json:"frame_rate,omitempty"`
	SampleRate int     `json:"sample_rate,omitempty"`

	Key      string `json:"key,omitempty"`      // unique in the stream, such as "audio-de"
	Language string `json:"language,omitempty"` // an RFC 5646 tag
	Role     string `json:"role,omitempty"`     // as in DASH; empty for a main track
	Label    string `json:"label,omitempty"`
	Captions string `json:"captions,omitempty"` // the declared closed captions, such as "CC1:en,CC3:es"
	Omitted  string `json:"omitted,omitempty"`  // which outputs leave the track out, and why
}

// Stats describes a stream that is being pulled.
type Stats struct {
	Origin      string   `json:"origin,omitempty"` // the server or edge that it is pulled from
	Tracks      []Track  `json:"tracks,omitempty"`
	Title       string   `json:"title,omitempty"` // the now-playing title
	Viewers     int      `json:"viewers"`
	BitrateIn   int64    `json:"in_bits_per_second"`
	BitrateOut  int64    `json:"out_bits_per_second"`
	Uptime      int64    `json:"uptime_s"` // since media last began to arrive
	Reconnects  int      `json:"reconnects"`
	LostPackets uint64   `json:"lost_packets"`
	Warnings    []string `json:"warnings,omitempty"` // why outputs cannot start, or omit a track
	Reception
	Packaging
}

// Packaging names the edges of a cluster that make a stream's HLS and DASH, by their node names. It is zero outside a
// cluster, and at an edge that does not know them.
type Packaging struct {
	Packager string   `json:"packager,omitempty"`
	Spares   []string `json:"spares,omitempty"` // one of them continues at once if the packager fails
}

// A Ladder is the configuration of a stream with adaptive bit rate.
type Ladder struct {
	Path     string   `json:"path"`
	Members  []string `json:"members"`
	Editable bool     `json:"editable"`        // it was added through the admin API
	Error    string   `json:"error,omitempty"` // why it is not in effect
}

// A Rendition is one encoding of a stream with adaptive bit rate.
type Rendition struct {
	Path      string  `json:"path"`
	Name      string  `json:"name,omitempty"` // in the names of playlists and segments
	State     State   `json:"state"`
	Height    int     `json:"height,omitempty"`
	GOP       float64 `json:"gop_s,omitempty"`
	IsAligned *bool   `json:"aligned,omitempty"` // it has the keyframes of the rendition that started first
	Sync      string  `json:"sync,omitempty"`    // what matches it to the others: "timestamps" or "arrival"
}

// An ActiveStream is a stream that is being pulled.
type ActiveStream struct {
	Key
	Status  Status
	Origin  string       // as in Stats
	Problem string       // why viewers cannot use the media that arrives
	Stats   func() Stats // may parse media, so call it only for streams that are shown

	Reception Reception
	Packaging Packaging

	// IsResponse reports that the stream is an endless response of an HTTP origin, and plays only at that URL.
	IsResponse bool
}

// A Snapshot is a still image of a stream.
type Snapshot struct {
	ContentType string `json:"content_type"` // image/jpeg, or video/mp4 with one keyframe
	Data        []byte `json:"data"`
}

// A SourceTestResult is the outcome of a trial pull.
type SourceTestResult struct {
	Status
	Tracks []Track   `json:"tracks,omitempty"`
	Frame  *Snapshot `json:"frame,omitempty"`
}

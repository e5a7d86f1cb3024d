// Package media defines the tracks and frames that all formats exchange, and how an output chooses among tracks.
//
// Edges exchange nothing but SDP and RTP, so every field of a source's Track has a form in SDP.
package media

import (
	"cmp"
	"time"

	"weir/proxy/format/rtp"
	"weir/splitter/internal/media/codec"
)

// A Kind is the media type of a track in SDP.
type Kind string

// Text and Data tracks are sparse: they may be silent for minutes, so nothing waits for them.
const (
	Video Kind = "video"
	Audio Kind = "audio"
	Text  Kind = "text"        // subtitles
	Data  Kind = "application" // markers and metadata
)

// KindNames names the kinds in messages.
var KindNames = map[Kind]string{Video: "video", Audio: "audio", Text: "subtitle track", Data: "data"}

// HandlerKinds maps the handler type of an MP4 track (ISO/IEC 14496-12 §8.4.3) to its kind.
var HandlerKinds = map[string]Kind{
	"vide": Video, "soun": Audio, "text": Text, "sbtl": Text, "subt": Text, "subp": Text, "clcp": Text,
}

// A Codec is an encoding name from SDP, in upper case.
type Codec string

// The codecs that package frames converts.
const (
	H264       Codec = "H264"
	H265       Codec = "H265"
	AV1        Codec = "AV1"
	VP9        Codec = "VP9"
	MPEG2Video Codec = "MPV"
	JPEG       Codec = "JPEG"
	MPEGTS     Codec = "MP2T" // a whole transport stream in one track

	AAC       Codec = "MPEG4-GENERIC" // RFC 3640
	LATM      Codec = "MP4A-LATM"     // RFC 6416
	MPEGAudio Codec = "MPA"           // including MP3 (RFC 2250)
	AC3       Codec = "AC3"           // RFC 4184
	EAC3      Codec = "EAC3"          // RFC 4598; a frame is the syncframes of all substreams for one time
	Opus      Codec = "OPUS"          // RFC 7587
	MultiOpus Codec = "MULTIOPUS"     // libwebrtc's format for more than two channels
	Mulaw     Codec = "PCMU"          // G.711; each packet counts as one frame
	Alaw      Codec = "PCMA"
	FLAC      Codec = "FLAC" // only in MP4
	DTS       Codec = "DTS"  // only in files

	Teletext Codec = "TELETEXT" // only names a page that cannot become WebVTT, because of its script

	WebVTT Codec = "X-WEBVTT" // a frame is a Cue
	SCTE35 Codec = "X-SCTE35" // a frame is a splice_info_section, and its PTS is the splice time
	ID3    Codec = "X-ID3"    // a frame is a whole tag
)

// IsSparse reports whether c is one of Weir's own payload formats for text and data, which only edges exchange. Such a
// track has no clock: its RTP timestamps are those of the stream's first video track, or else of its first audio
// track. Beside MPEG-TS, they are the low 32 bits of the PTS.
func (c Codec) IsSparse() bool { return c == WebVTT || c == SCTE35 || c == ID3 }

// RTP returns the payload format of a video codec, or rtp.Other.
func (c Codec) RTP() rtp.Codec { return rtp.CodecOf(string(c)) }

// A Role says for whom a track is meant, in the terms of DASH (ISO/IEC 23009-1 §5.8.5.5).
type Role string

// Roles of a track.
const (
	Main          Role = ""                // ordinary audio or subtitles
	Description   Role = "description"     // audio that describes the video
	Supplementary Role = "supplementary"   // another track that is never the default, such as a commentary
	Alternate     Role = "alternate"       // video that is another encoding of the main video
	Forced        Role = "forced-subtitle" // subtitles for foreign dialog and signs
	HardOfHearing Role = "caption"         // subtitles that also describe sounds
)

// A Track describes one elementary stream.
type Track struct {
	ID        int // index among the SDP's media sections
	Kind      Kind
	Codec     Codec
	Config    string // format parameters, as in a=fmtp
	ClockRate int    // of RTP timestamps, or the timescale in a file, in Hz
	Channels  int    // 0 for video, and if unknown
	IsMP2     bool   // MPEG audio is known to have layer I or II, which MP3 decoders may lack

	IsRoleGuessed bool `json:"-"` // SetTitle has taken Role from Label

	Language  string // see LanguageTag; "" if unknown
	Role      Role
	Label     string // for a player's menu
	IsDefault bool   // preferred to all other tracks of its kind; see SetTitle
	Captions  string // of video: the declared closed captions, such as "CC1:en,CC3:es"; see ParseCaptions
	// IsSidecar marks audio or video that accompanies an MPEG-TS track, and is played only once that is demuxed. Like a
	// sparse track, it has the low 32 bits of the PTS as RTP timestamps, whatever its ClockRate.
	IsSidecar bool
	// IsDerived marks audio that is converted from another track on demand; see Derive. It is in no SDP.
	IsDerived bool `json:",omitempty"`

	FrameRate float64 // as the sender declares it, or 0
	BitRate   int     // likewise, in bits per second
}

// IsAAC reports whether the track is AAC, in either payload format.
func (t *Track) IsAAC() bool { return t.Codec == AAC || t.Codec == LATM }

// IsMP3 reports whether the track is MPEG audio, and not known to have another layer.
func (t *Track) IsMP3() bool { return t.Codec == MPEGAudio && !t.IsMP2 }

// Ticks converts a frame's time to the track's clock rate.
func (t *Track) Ticks(d time.Duration) int64 { return codec.Ticks(d, t.ClockRate) }

// Time converts ticks of the track's clock rate to a frame's time.
func (t *Track) Time(ticks int64) time.Duration { return Time(ticks, t.ClockRate) }

// Time converts ticks of a clock rate to a frame's time. It rounds away from zero, so that Track.Ticks restores them
// exactly.
func Time(ticks int64, rate int) time.Duration {
	r := int64(rate)
	rounding := int64(cmp.Compare(ticks, 0)) * (r - 1)
	return time.Duration(ticks/r)*time.Second + time.Duration((ticks%r*int64(time.Second)+rounding)/r)
}

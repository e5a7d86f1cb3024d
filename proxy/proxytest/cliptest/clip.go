// Package cliptest provides short media clips as RTP packets, mostly encoded by ffmpeg.
package cliptest

import (
	"bytes"
	"encoding/base64"
	"os/exec"
	"slices"
	"testing"
	"time"

	"github.com/bluenviron/gortsplib/v4/pkg/format/rtpac3"
	"github.com/bluenviron/gortsplib/v4/pkg/format/rtph264"
	"github.com/bluenviron/gortsplib/v4/pkg/format/rtph265"
	"github.com/bluenviron/gortsplib/v4/pkg/format/rtpmpeg1audio"
	"github.com/bluenviron/gortsplib/v4/pkg/format/rtpmpeg4audio"
	"github.com/bluenviron/gortsplib/v4/pkg/format/rtpsimpleaudio"
	"github.com/bluenviron/mediacommon/v2/pkg/codecs/h264"
	"github.com/bluenviron/mediacommon/v2/pkg/formats/fmp4"
	"github.com/bluenviron/mediacommon/v2/pkg/formats/mp4/codecs"
	"github.com/pion/rtp"

	"weir/proxy/format/sdp"
	"weir/proxy/proxytest"
)

// A Clip is a recorded RTP stream.
type Clip struct {
	Media   []sdp.Media
	First   []uint32 // RTP timestamp of the clip's start, by track
	Packets []Packet // in sending order
	Next    int      // index of the next packet
	Shown   []int64  // PTS of the video frames, in decoding order
}

// A Packet is an RTP packet of one track.
type Packet struct {
	Track int
	At    float64 // send time in seconds
	Raw   []byte
}

// Packet returns the next packet and its track, or nil at the end.
func (c *Clip) Packet() ([]byte, int) {
	if c.Next == len(c.Packets) {
		return nil, 0
	}
	p := c.Packets[c.Next]
	c.Next++
	return p.Raw, p.Track
}

// Align converts an RTP timestamp from one track's clock to another's, without drift.
func (c *Clip) Align(ts uint32, from, to int) uint32 {
	ticks := int64(int32(ts - c.First[from]))
	return c.First[to] + uint32(ticks*int64(c.Media[to].ClockRate)/int64(c.Media[from].ClockRate))
}

// Date returns the wall-clock time of an RTP timestamp. The clip starts at the Unix epoch.
func (c *Clip) Date(ts uint32, track int) time.Time {
	return time.Unix(0, 0).Add(
		time.Duration(int32(ts-c.First[track])) * time.Second / time.Duration(c.Media[track].ClockRate))
}

// Encode has ffmpeg encode two seconds of a test pattern and a tone, and packetizes the result. description is the SDP
// of the tracks; Encode adds the parameter sets.
func Encode(t testing.TB, description string, args ...string) *Clip {
	t.Helper()
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	flags := "empty_moov+frag_keyframe+default_base_moof+negative_cts_offsets"
	if slices.Contains(args, "ac3") { // the sample entry depends on the first frame
		flags += "+delay_moov"
	}
	args = slices.Concat([]string{
		"-v", "error", "-f", "lavfi", "-i", "testsrc=size=160x120:rate=25:duration=2", "-f", "lavfi", "-i",
		"sine=frequency=440:duration=2",
	},
		args, []string{"-f", "mp4", "-movflags", flags, "-"})
	file, err := exec.Command("ffmpeg", args...).Output()
	proxytest.Must(t, err)
	var initSegment fmp4.Init
	proxytest.Must(t, initSegment.Unmarshal(bytes.NewReader(file)))
	var parts fmp4.Parts
	proxytest.Must(t, parts.Unmarshal(file))
	s, err := sdp.Parse([]byte(description))
	proxytest.Must(t, err)
	s.Media[0].Fmtp = fmtpParameterSets(initSegment.Tracks[0].Codec)
	var rates []int64
	for _, track := range initSegment.Tracks {
		rates = append(rates, int64(track.TimeScale))
	}
	return packetize(t, &parts, rates, s.Media)
}

// fmtpParameterSets formats a track's parameter sets for the fmtp attribute.
func fmtpParameterSets(c codecs.Codec) string {
	text := base64.StdEncoding.EncodeToString
	switch c := c.(type) {
	case *codecs.H264:
		return "sprop-parameter-sets=" + text(c.SPS) + "," + text(c.PPS)
	case *codecs.H265:
		return "sprop-vps=" + text(c.VPS) + ";sprop-sps=" + text(c.SPS) + ";sprop-pps=" + text(c.PPS)
	}
	return ""
}

// packetize converts MP4 fragments to RTP. rates holds each track's timescale.
func packetize(t testing.TB, parts *fmp4.Parts, rates []int64, media []sdp.Media) *Clip {
	t.Helper()
	c := &Clip{Media: media}
	var pack []func(*fmp4.Sample) []*rtp.Packet
	for i, m := range media {
		c.First = append(c.First, uint32(-20000*(i+1))) // the timestamps wrap around early
		pack = append(pack, packetizers[m.Encoding](t))
	}
	for _, part := range *parts {
		for _, track := range part.Tracks {
			if i := track.ID - 1; i < len(pack) {
				c.add(t, i, track, rates[i], pack[i])
			}
		}
	}
	slices.SortStableFunc(c.Packets, func(a, b Packet) int { return int((a.At - b.At) * 1e6) })
	return c
}

func (c *Clip) add(t testing.TB, i int, track *fmp4.PartTrack, rate int64, pack func(*fmp4.Sample) []*rtp.Packet) {
	m, at := c.Media[i], int64(track.BaseTime)
	for _, s := range track.Samples {
		pts := (at + int64(s.PTSOffset)) * int64(m.ClockRate) / rate
		if m.Type == "video" {
			c.Shown = append(c.Shown, pts)
		}
		for _, p := range pack(s) {
			p.Timestamp = c.First[i] + uint32(pts)
			raw, err := p.Marshal()
			proxytest.Must(t, err)
			c.Packets = append(c.Packets, Packet{i, float64(at) / float64(rate), raw})
		}
		at += int64(s.Duration)
	}
}

// An encoder packetizes the NAL units of an access unit, or some audio frames.
type encoder interface {
	Init() error
	Encode(units [][]byte) ([]*rtp.Packet, error)
}

// packetizeWith returns a packetizer that passes e the NAL units of each sample, or else the whole sample.
func packetizeWith(t testing.TB, e encoder, hasNALUnits bool) func(*fmp4.Sample) []*rtp.Packet {
	proxytest.Must(t, e.Init())
	return func(s *fmp4.Sample) []*rtp.Packet {
		units := h264.AVCC{s.Payload}
		if hasNALUnits {
			proxytest.Must(t, units.Unmarshal(s.Payload))
		}
		ps, err := e.Encode(units)
		proxytest.Must(t, err)
		return ps
	}
}

// packetizers maps SDP encoding names to packetizer constructors.
var packetizers = map[string]func(testing.TB) func(*fmp4.Sample) []*rtp.Packet{
	"H264": func(t testing.TB) func(*fmp4.Sample) []*rtp.Packet {
		return packetizeWith(t, &rtph264.Encoder{PayloadType: 96, PayloadMaxSize: 400}, true)
	},
	"H265": func(t testing.TB) func(*fmp4.Sample) []*rtp.Packet {
		return packetizeWith(t, &rtph265.Encoder{PayloadType: 96, PayloadMaxSize: 400}, true)
	},
	"MPEG4-GENERIC": func(t testing.TB) func(*fmp4.Sample) []*rtp.Packet {
		e := &rtpmpeg4audio.Encoder{PayloadType: 97, SizeLength: 13, IndexLength: 3, IndexDeltaLength: 3}
		return packetizeWith(t, e, false)
	},
	"MPA": func(t testing.TB) func(*fmp4.Sample) []*rtp.Packet {
		return packetizeWith(t, &rtpmpeg1audio.Encoder{PayloadMaxSize: 300}, false)
	},
	"AC3": func(t testing.TB) func(*fmp4.Sample) []*rtp.Packet {
		return packetizeWith(t, &rtpac3.Encoder{PayloadType: 97, PayloadMaxSize: 300}, false)
	},
	"opus": func(t testing.TB) func(*fmp4.Sample) []*rtp.Packet {
		e := &rtpsimpleaudio.Encoder{PayloadType: 97}
		proxytest.Must(t, e.Init())
		return func(s *fmp4.Sample) []*rtp.Packet {
			p, err := e.Encode(s.Payload)
			proxytest.Must(t, err)
			return []*rtp.Packet{p}
		}
	},
}

// Package muxtest tests the live muxers together, from RTP packets to output bytes: golden files, byte limits and
// fuzz targets. Its streams are generated, so it needs no ffmpeg.
package muxtest

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"strings"
	"testing"

	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/cliptest"
	"weir/splitter/internal/format/hls"
	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/format/mpegts"
	"weir/splitter/internal/format/radio"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/frames"
	"weir/splitter/internal/media/frames/framestest"
)

func TestMain(m *testing.M) { proxytest.Main(m) }

// A track describes a generated track. Its frames have valid headers and arbitrary contents.
type track struct {
	kind, rtpmap, fmtp string
	key, delta         string // the start of a keyframe and of any other frame; for audio, key is a whole frame
	ticks              int    // frame duration
}

var (
	h264 = track{"video", "H264/90000", "sprop-parameter-sets=Z0LAKNkAeAIn5YQAAAMABAAAAwDwPGDJIA==,aMuDyyA=",
		"\x65\x88", "\x41\x9a", 18000}
	h265 = track{"video", "H265/90000",
		"sprop-vps=QAEMAf//AWAAAAMAkAAAAwAAAwAelZgJ;" +
			"sprop-sps=QgEBAWAAAAMAkAAAAwAAAwAeoCCBBZZWaSTK8BaAgAAAAwCAAAADAoQ=;" +
			"sprop-pps=RAHBcrQiQA==",
		"\x26\x01\xaf", "\x02\x01\xd0", 18000}
	aac = track{"audio", "MPEG4-GENERIC/8000/1", "sizelength=13;indexlength=3;indexdeltalength=3;config=1588",
		"an AAC frame", "", 1024}
	opus = track{"audio", "opus/48000/2", "", "\x19an Opus packet", "", 5760}
	pcmu = track{"audio", "PCMU/8000", "", strings.Repeat("G.711 samples...", 50), "", 800}
	mp3  = track{"audio", "MPA/90000", "", "\xff\xe3\x18\xc4" + strings.Repeat("-", 68), "", 6480}
	ac3  = track{"audio", "AC3/32000/2", "", "\x0b\x77\x00\x00\x80\x40\x40\x00" + strings.Repeat("-", 184), "", 1536}
)

// streams are the track combinations of the golden test and the fuzz targets.
var streams = []struct {
	name   string
	tracks []track
}{
	{"h264-aac", []track{h264, aac}},
	{"h265-opus", []track{h265, opus}},
	{"h264-pcmu", []track{h264, pcmu}},
	{"h264-ac3-mp3", []track{h264, ac3, mp3}},
	{"aac", []track{aac}},
	{"mp3", []track{mp3}},
}

// describe returns the SDP media sections of tracks.
func describe(t testing.TB, tracks ...track) []sdp.Media {
	text := "v=0\r\n"
	for _, x := range tracks {
		text += "m=" + x.kind + " 0 RTP/AVP 96\r\na=rtpmap:96 " + x.rtpmap + "\r\na=fmtp:96 " + x.fmtp + "\r\n"
	}
	s, err := sdp.Parse([]byte(text))
	proxytest.Must(t, err)
	return s.Media
}

// generate returns a stream of the given duration. Video has a keyframe every second, and B-frames.
func generate(t testing.TB, seconds int, tracks ...track) *cliptest.Clip {
	c := &cliptest.Clip{Media: describe(t, tracks...), First: make([]uint32, len(tracks))}
	for i, x := range tracks {
		m, w := &c.Media[i], frames.Packetizer{Type: 96, Most: 100}
		c.First[i] = uint32(-3 * m.ClockRate) // timestamps wrap around
		for n := range seconds * m.ClockRate / x.ticks {
			add := func(pkt []byte) {
				at := float64(n*x.ticks) / float64(m.ClockRate)
				c.Packets = append(c.Packets, cliptest.Packet{Track: i, At: at, Raw: bytes.Clone(pkt)})
			}
			if x.kind == "audio" {
				codec := media.Codec(strings.ToUpper(m.Encoding))
				w.WriteAudio(codec, []byte(x.key), c.First[i]+uint32(n*x.ticks), add)
				continue
			}
			nal, pts := x.delta+"a delta frame", n+[]int{0, 1, -1, 1, -1}[n%5]
			if n%5 == 0 {
				nal = x.key + strings.Repeat("a keyframe", 25)
			}
			w.WriteNAL(rtp.CodecOf(m.Encoding), []byte(nal), c.First[i]+uint32(pts*x.ticks), true, add)
		}
	}
	slices.SortStableFunc(c.Packets, func(a, b cliptest.Packet) int { return cmp.Compare(a.At, b.At) })
	return c
}

// collect returns the items of a list from first on.
func collect[T any](first *T, next func(*T) *T) (all []*T) {
	for ; first != nil; first = next(first) {
		all = append(all, first)
	}
	return all
}

// canceled returns a context with which no call waits.
func canceled() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}

// muxMP4 returns the fragments of a clip, and an HLS muxer that has none of them yet.
func muxMP4(c cliptest.Clip) ([]*mp4.Fragment, *hls.Muxer) {
	p, err := NewMP4(&c, c.Media)
	if err != nil {
		return nil, nil
	}
	before := p.Newest()
	p.Work(1 << 30)
	return collect(before.After(), (*mp4.Fragment).After),
		hls.New(hls.Options{Date: p.Date, Terms: hls.PlaylistContinuity{Number: 1}})
}

// fromStart packages a whole clip packet by packet, and returns the output from the first start point on.
func fromStart[T any](work func(int) bool, start func(context.Context) *T, next func(*T) *T) []*T {
	var first *T
	for ctx, more := canceled(), true; more; {
		if more = work(1); first == nil {
			first = start(ctx)
		}
	}
	return collect(first, next)
}

func muxTS(c cliptest.Clip) []*mpegts.PacketBurst {
	p, err := NewTS(&c, c.Media)
	if err != nil {
		return nil
	}
	return fromStart(p.Work, p.Start, (*mpegts.PacketBurst).After)
}

func joinBursts(bursts []*mpegts.PacketBurst) (ts []byte) {
	for _, b := range bursts {
		ts = append(ts, b.Bytes...)
	}
	return ts
}

type fedRadio struct {
	*radio.Packager
	*framestest.Reader
}

func newRadio(src framestest.PacketReader, sections []sdp.Media, extension string) (*fedRadio, error) {
	p, err := radio.NewPackager(media.Tracks(sections), radio.Formats[extension], func() string { return "a title" })
	if err != nil {
		return nil, err
	}
	return &fedRadio{p, framestest.NewReader(src, p)}, nil
}

func muxRadio(c cliptest.Clip, extension string) (file []byte) {
	p, err := newRadio(&c, c.Media, extension)
	if err != nil {
		return nil
	}
	for _, chunk := range fromStart(p.Work, p.Start, (*radio.Chunk).After) {
		file = append(file, chunk.Bytes...)
	}
	return file
}

// demux returns the RTP packets of a transport stream, up to the first error.
func demux(ts []byte) cliptest.Clip {
	r := &cliptest.DemuxSink{}
	mpegts.NewDemuxer(r).Demux(ts) //nolint:errcheck // the packets before an error still count
	return r.Clip
}

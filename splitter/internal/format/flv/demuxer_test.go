package flv

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bluenviron/gortmplib/pkg/amf0"

	"weir/proxy/format/rtp"
	"weir/proxy/proxytest"
)

// Parts of tag bodies.
const (
	sps     = "\x67\x42\xc0\x28\xd9\x00\x78\x02\x27\xe5\x84\x00\x00\x03\x00\x04\x00\x00\x03\x00\xf0\x3c\x60\xc9\x20"
	pps     = "\x68\xcb\x8c\xb2"
	avcC    = "\x01\x42\xc0\x28\xff\xe1\x00\x19" + sps + "\x01\x00\x04" + pps
	idr     = "\x00\x00\x00\x03\x65\x88\x84"
	slice   = "\x00\x00\x00\x03\x41\x9a\x02"
	idr265  = "\x00\x00\x00\x04\x26\x01\xaf\x08"
	av1Head = "\x0a\x0b\x00\x00\x00\x24\xc4\xff\xdf\x00\x68\x02\x00"

	videoConfig = "\x17\x00\x00\x00\x00" + avcC
	key         = "\x17\x01\x00\x00\x00" + idr
	delta       = "\x27\x01\x00\x00\x00" + slice
	audioConfig = "\xaf\x00\x11\x90" // AAC-LC, 48 kHz, stereo
	audioFrame  = "\xaf\x01\x21\x10\x04"
)

// A step is a tag, and when it arrives.
type step struct {
	Tag
	arrival time.Duration
}

func v(ms uint32, body string) step { return step{Tag: Tag{Video, ms, []byte(body)}} }
func a(ms uint32, body string) step { return step{Tag: Tag{Audio, ms, []byte(body)}} }

func (s step) after(seconds time.Duration) step { return step{s.Tag, seconds * time.Second} }

func metadata(keys ...string) step {
	var o amf0.ECMAArray
	for _, k := range keys {
		o = append(o, amf0.ObjectEntry{Key: k, Value: 7.0})
	}
	return step{Tag: Tag{Type: Data, Body: EncodeAMF("@setDataFrame", "onMetaData", o)}}
}

// A transcript notes each video frame as v, its PTS in milliseconds and a dot for each packet before its last, and each
// audio packet as a and its RTP timestamp.
type transcript struct {
	strings.Builder
	isVideo []bool
	dots    string
}

func (r *transcript) Report(int, uint64, uint32) {}

func (r *transcript) Packet(track int, pkt []byte, _ time.Time) {
	switch ts := int32(rtp.Timestamp(pkt)); {
	case !rtp.Valid(pkt) || len(pkt) > 0xffff:
		panic("invalid RTP")
	case !r.isVideo[track]:
		fmt.Fprintf(r, " a%d", ts)
	case rtp.Marker(pkt):
		fmt.Fprintf(r, " v%.0f%s", float64(ts)/90, r.dots)
		r.dots = ""
	default:
		r.dots += "."
	}
}

// A script is a connection that sends steps in a synctest bubble, and is closed a minute after the last one.
type script struct {
	start time.Time
	steps []step
}

func (s *script) untilNext() time.Duration {
	if len(s.steps) == 0 {
		return time.Minute
	}
	return s.steps[0].arrival - time.Since(s.start)
}

func (s *script) AwaitTag(_ context.Context, deadline time.Time) bool {
	arrives := s.untilNext() <= time.Until(deadline)
	<-time.After(min(s.untilNext(), time.Until(deadline)))
	return arrives
}

func (s *script) ReadTag() (t Tag, err error) {
	if len(s.steps) == 0 {
		return t, io.EOF
	}
	<-time.After(s.untilNext())
	t, s.steps = s.steps[0].Tag, s.steps[1:]
	return t, nil
}

// demux returns a transcript in which each SDP appears as its encodings, with the time at which it was known.
func demux(t *testing.T, d Demuxer, steps ...step) (text string) {
	synctest.Test(t, func(t *testing.T) {
		r, start := &transcript{}, time.Now()
		s := &Stream{Tags: &script{start, steps}, Demuxer: d}
		err := s.Describe(t.Context())
		for err == nil {
			r.isVideo = nil
			for _, m := range s.Description().Media {
				fmt.Fprintf(r, " %.5s/%d", m.Encoding, m.ClockRate/1000)
				r.isVideo = append(r.isVideo, m.Type == "video")
			}
			fmt.Fprintf(r, "@%v:", time.Since(start))
			if err = s.Run(r); errors.Is(err, ErrTracksChanged) {
				r.WriteString(" |")
				err = s.Describe(t.Context())
			}
		}
		if err != io.EOF {
			r.WriteString(err.Error())
		}
		text = strings.TrimSpace(r.String())
	})
	return text
}

func TestSenderQuirks(t *testing.T) {
	both, onlyVideo, onlyAudio := metadata("videocodecid", "audiocodecid"), metadata("videocodecid"),
		metadata("audiocodecid")
	vc, ac := v(0, videoConfig), a(0, audioConfig)
	const av, h264, aac = "H264/90 MPEG4/48", "H264/90@500ms:", "MPEG4/48@500ms:"
	f := func(name, want string, steps ...step) {
		t.Helper()
		if got := demux(t, Demuxer{}, steps...); got != want {
			t.Errorf("%s:\n got %s\nwant %s", name, got, want)
		}
	}

	f("a tidy sender starts at its first frame, with parameter sets before the keyframe", av+"@0s: v0.. a0 v40",
		both, vc, ac, v(0, key), a(0, audioFrame), v(40, delta))
	f("OBS: configurations come seconds after the metadata", av+"@3s: v0..",
		both, vc.after(3), ac.after(3), v(0, key).after(3))
	f("DJI: no metadata", av+"@0s: v0.. a0", vc, v(0, key), ac, a(0, audioFrame))
	f("DJI: no metadata and no audio", "H264/90@2s: v0.. v1000 v2000",
		vc, v(0, key), v(1000, delta).after(1), v(2000, delta).after(2))
	f("DJI: metadata that names no track", av+"@0s: v0.. a0", metadata("duration"), vc, v(0, key), ac, a(0, audioFrame))
	f("DJI: metadata after the audio", av+"@0s: a0 v0..", ac, a(0, audioFrame), both, vc, v(0, key))
	f("DJI: empty NAL units and frames", h264+" v0.. v80", onlyVideo, vc,
		v(0, key[:5]+"\x00\x00\x00\x00"+idr), v(40, delta[:5]), v(50, ""),
		v(60, delta[:5]+"\x00\x00\x00\x00"), v(80, delta))
	f("DJI, Streamlabs: audio is announced and never sent", "H264/90@2s: v0.. v2000",
		both, vc, v(0, key), v(2000, delta).after(2))
	f("DJI: times go back", h264+" v0.. v-20 v40", onlyVideo, vc, v(100, key), v(80, delta), v(140, delta))
	f("ffmpeg: configurations have time 0, and media begins hours later", av+"@0s: v0.. a480",
		both, vc, ac, v(30_000_000, key), a(30_000_010, audioFrame), vc, ac)
	f("Osmo Action: late audio, and configurations twice", av+"@1s: v0.. a48000 v1040",
		both, vc, vc, v(0, key), ac.after(1), ac.after(1), a(1000, audioFrame).after(1), v(1040, delta).after(1))
	f("Dahua: no videocodecid", av+"@0s: a0 v0..",
		metadata("width", "audiocodecid"), ac, a(0, audioFrame), vc, v(0, key))
	f("GLive: video after the wait begins a new life", "MPEG4/48@11s: a0 a96000 | "+av+"@13s: v13000.. a624000",
		both, ac, a(0, audioFrame), a(2000, audioFrame).after(2), vc.after(13), v(13000, key).after(13),
		a(13000, audioFrame).after(13))
	f("nginx-rtmp: video begins with the next keyframe", av+"@8s: a0 v8000..",
		both, ac, a(0, audioFrame), vc.after(8), v(8000, key).after(8))
	f("a camera's metadata omits its audio", av+"@20ms: v0.. a960", onlyVideo, vc, v(0, key),
		step{ac.Tag, 20 * time.Millisecond}, step{a(20, audioFrame).Tag, 20 * time.Millisecond})
	f("audio is switched on later", h264+" v0.. | "+av+"@5s: a240000", onlyVideo, vc, v(0, key), ac.after(5),
		a(5000, audioFrame).after(5))
	f("a cached GOP without audio starts at once", "H264/90@0s: v0.. v600", onlyVideo, vc, v(0, key), v(600, delta))
	f("audio alone", aac+" a0", onlyAudio, ac, a(0, audioFrame))
	f("no configuration: parameter sets in band", h264+" v40..", onlyVideo, v(0, delta),
		v(40, key[:5]+"\x00\x00\x00\x19"+sps+"\x00\x00\x00\x04"+pps+idr))
	f("start codes instead of lengths", h264+" v0..", onlyVideo, vc, v(0, key[:5]+"\x00\x00\x00\x01\x65\x88\x84\x21"))
	f("a new video configuration", h264+" v0.. v40..", onlyVideo, vc, v(0, key),
		v(40, strings.Replace(videoConfig, "\xc0\x28", "\xc0\x29", 2)), v(40, key))
	f("a new sample rate begins a new life", aac+" a0 | MPEG4/44@1s: a926 a1950", onlyAudio, ac, a(0, audioFrame),
		a(0, "\xaf\x00\x12\x10").after(1), a(21, audioFrame), a(44, audioFrame))

	f("the composition offset is signed", h264+" v80.. v0", onlyVideo, vc,
		v(0, "\x17\x01\x00\x00\x50"+idr), v(40, "\x27\x01\xff\xff\xd8"+slice))
	for _, bits := range []int{24, 31, 32} {
		f(fmt.Sprint("times wrap at ", bits, " bits"), h264+" v0.. v40", onlyVideo, vc,
			v(uint32(uint64(1)<<bits-30), key), v(10, delta))
	}
	f("times pass 24 bits", h264+" v0.. v40", onlyVideo, vc, v(1<<24-30, key), v(1<<24+10, delta))
	f("AAC is counted in samples until the times part", aac+" a0 a1024 a2048 a14400 a15424", onlyAudio, ac,
		a(0, audioFrame), a(21, audioFrame), a(43, audioFrame), a(300, audioFrame), a(321, audioFrame))
	f("AAC is stamped in groups", aac+" a0 a1024 a2048 a3072 a4096", onlyAudio, ac,
		a(0, audioFrame), a(1, audioFrame), a(2, audioFrame), a(3, audioFrame), a(85, audioFrame))

	f("silence, command frames, ends of sequence and unknown tags are skipped", av+"@0s: v0.. v40", both, vc, ac,
		v(0, key), a(0, ""), v(0, "\x57\x00"), v(0, "\x17\x02\x00\x00\x00"), step{Tag: Tag{Type: 99, Body: []byte{1}}},
		v(0, "\x94hvc1\x02\x00\x09colorInfo"), a(0, "\x94Opus\x01\x02"), v(0, "\x9fwhat?"), v(40, delta))
	f("the unofficial ID of H.265", "H265/90@500ms: v0", onlyVideo, v(0, "\x1c\x01\x00\x00\x00"+idr265))
	f("Enhanced H.265, with and without an offset", "H265/90@500ms: v40 v80", onlyVideo,
		v(0, "\x91hvc1\x00\x00\x28"+idr265), v(80, "\x93hvc1"+idr265))
	f("AV1 gets its sequence header", "AV1/90@500ms: v0. v40", onlyVideo, v(0, "\x90av01\x81\x00\x0c\x00"+av1Head),
		v(0, "\x91av01\x12\x00\x32\x01\x10"), v(40, "\xa1av01\x32\x01\x30"))
	f("ModEx", h264+" v0..", onlyVideo, vc, v(0, "\x97\x02\x00\x00\x01\x03avc1"+idr))
	f("another track beside the original form", "H264/90 H265/90@500ms: v0 v0..", onlyVideo, vc,
		v(0, "\x96\x03hvc1\x01"+idr265), v(0, key))
	f("many tracks in a message", "H264/90 H264/90@500ms: v0 v0..", onlyVideo, vc,
		v(0, "\x96\x13avc1\x01\x00\x00\x07"+slice+"\x00\x00\x00\x07"+idr))
	f("many codecs in a message", "opus/48@500ms: a0", onlyAudio,
		a(0, "\x95\x21mp4a\x01\x00\x00\x01\x21Opus\x00\x00\x00\x02\xf8\xff"))
	f("Opus", "opus/48@500ms: a0 a960", onlyAudio, a(0, "\x91Opus\xf8\xff\xfe"), a(21, "\x91Opus\xf8\xff\xfe"))
	mp3Frame := "\xff\xfb\x14\x00" + strings.Repeat("\x00", 92) // 24 ms
	f("MP3, two frames in a tag", "MPA/90@500ms: a0 a2160", onlyAudio, a(0, "\x2f"+mp3Frame+mp3Frame))
	f("G.711 is split", "PCMA/8@500ms: a0 a1024", onlyAudio, a(0, "\x72"+strings.Repeat("\xd5", 1600)))
	f("E-AC-3", "eac3/48@500ms: a0", onlyAudio, a(0, "\x91ec-3\x0b\x77\x00\x05\x34\x87\x00\x00\x00\x00\x00\x00"))
	f("only unsupported codecs", `no supported track: the video ("Sorenson") is not supported`,
		v(0, "\x12\x00\x00\x84\x00"), v(2000, "\x12\x00\x00\x84\x00").after(2))
}

func TestExpectedTracks(t *testing.T) {
	viewers := proxytest.ParseSDP(t, proxytest.SDPHead+proxytest.SDPH264+"m=audio 0 RTP/AVP 97\r\n"+
		"a=rtpmap:97 mpeg4-generic/48000/2\r\n"+
		"a=fmtp:97 mode=AAC-hbr; sizelength=13; indexlength=3; indexdeltalength=3; config=119056E500\r\n")
	vc, ac := v(0, videoConfig), a(0, audioConfig)
	const av = "H264/90 mpeg4/48@0s:"
	f := func(name, want string, steps ...step) {
		t.Helper()
		got := demux(t, Demuxer{Expected: viewers, ExpectedTimeout: 10 * time.Second}, steps...)
		if !strings.EqualFold(got, want) {
			t.Errorf("%s:\n got %s\nwant %s", name, got, want)
		}
	}
	f("late audio", av+" v0.. a240000 v20000", metadata("width"), vc, v(0, key), ac.after(5),
		a(5000, audioFrame).after(5), v(20000, delta).after(20))
	f("late video", av+" a0 v3000..", ac, a(0, audioFrame), vc.after(3), v(3000, key).after(3))
	f("the audio is gone", av+" v0.. v11000 | H264/90@11s: v12000", vc, v(0, key), v(11000, delta).after(11),
		v(12000, delta).after(12))
	f("other audio", av+" v0.. | H264/90 PCMA/8@1s: a8000", vc, v(0, key), a(1000, "\x72\xd5").after(1))
	f("other video", "H265/90@2s: v0", v(0, "\x1c\x01\x00\x00\x00"+idr265))
}

func TestWaitEndsBeforeTheCallersDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		s := Stream{Tags: &script{time.Now(), []step{metadata("width"), a(0, audioConfig), a(0, audioFrame)}}}
		err := s.Describe(ctx)
		if err != nil || ctx.Err() != nil || !strings.Contains(s.Missing(), "video is announced") {
			t.Errorf("%v, %v; missing: %q", err, ctx.Err(), s.Missing())
		}
	})
}

func TestLateUnusableTrackIsReportedOnce(t *testing.T) {
	var reasons []string
	speex := a(0, "\xb2\x01").after(3)
	demux(t, Demuxer{OnMissing: func(reason string) { reasons = append(reasons, reason) }},
		v(0, videoConfig), v(0, key), speex, speex)
	if len(reasons) != 1 || reasons[0] != `the audio ("Speex") is not supported` {
		t.Errorf("%q", reasons)
	}
}

// A payloads is a Sink that keeps the payloads of all packets.
type payloads []string

func (*payloads) Report(int, uint64, uint32) {}

func (p *payloads) Packet(_ int, pkt []byte, _ time.Time) {
	*p = append(*p, fmt.Sprintf("%d:%x", rtp.Timestamp(pkt), rtp.Payload(pkt)))
}

func TestADTSHeadersAreRemoved(t *testing.T) {
	const adts = "\xff\xf1\x4c\x80\x01\x5f\xfc\x21\x10\x04" // AAC-LC, 48 kHz, stereo
	for name, config := range map[string]string{"none": "", "right": audioConfig, "wrong": "\xaf\x00\x12\x08"} {
		d, now := &Demuxer{}, time.Now()
		for _, s := range []step{a(0, config), a(0, "\xaf\x01"+adts+adts), a(43, "\xaf\x01"+adts+adts[:8])} {
			d.Write(s.Tag, now)
		}
		session, err := d.Describe(now.Add(trackTimeout))
		proxytest.Must(t, err)
		var got payloads
		proxytest.Must(t, d.Flush(&got, now))
		if fmt.Sprint(got) != "[0:00100018211004 1024:00100018211004 2048:00100018211004]" ||
			!strings.Contains(session.Media[0].Fmtp, "config=1190") {
			t.Errorf("sequence header %s: %s, %v", name, session.Media[0].Fmtp, got)
		}
	}
}

func TestHeldFramesAreBounded(t *testing.T) {
	d, now := &Demuxer{}, time.Now()
	frame := v(0, key+strings.Repeat("\x00", 1<<20)).Tag
	for range 20 {
		d.Write(frame, now)
	}
	if s, _ := d.Describe(now); s == nil || d.heldBytes > maxHeld+2<<20 {
		t.Errorf("%d bytes are held, and the SDP is %v", d.heldBytes, s)
	}
}

func TestDecodeAMF(t *testing.T) {
	f := func(name, in, want string) {
		t.Helper()
		if got := fmt.Sprint(DecodeAMF([]byte(in))); got != want {
			t.Errorf("%s: got %.200s, want %s", name, got, want)
		}
	}
	f("a date and a long string", "\x0b0123456789\x0c\x00\x00\x00\x02hi\x01\x01", "[<nil> hi true]")
	f("an array with a wrong count and no end", "\x08\x00\x00\x00\x09\x00\x01a\x02\x00\x01b", "[[{a b}]]")
	f("an unknown type", "\x02\x00\x01a\x11\x02\x00\x01b", "[a <nil>]")
	f("a huge count", "\x0a\x7f\xff\xff\xff\x05", "[[<nil> <nil>]]")
	nested := strings.Repeat("\x0a\x00\x00\x00\x01", 10_000)
	f("deep nesting", nested, strings.Repeat("[", maxAMFDepth+1)+"<nil>"+strings.Repeat("]", maxAMFDepth+1))
	f("10 MB", strings.Repeat(nested, 200), "[]")
}

func FuzzDecodeAMF(f *testing.F) {
	f.Add(metadata("width", "audiocodecid").Body)
	f.Fuzz(func(t *testing.T, b []byte) {
		values := DecodeAMF(b)
		if len(values) > len(b) {
			t.Errorf("%d values from %d bytes", len(values), len(b))
		}
	})
}

// FuzzDemuxer takes the tags of a file. The transcript panics at invalid RTP.
func FuzzDemuxer(f *testing.F) {
	for _, steps := range [][]step{
		{metadata("width"), v(0, videoConfig), v(0, key), a(0, audioConfig), a(0, audioFrame), v(40, delta)},
		{v(0, "\x90av01\x81\x00\x0c\x00"+av1Head), v(0, "\x91av01\x32\x01\x10"), a(0, "\x91Opus\xf8\xff\xfe")},
		{v(0, "\x90hvc1\x01"+strings.Repeat("\x03", 30)), v(0, "\x96\x13hvc1\x00\x00\x00\x08"+idr265)},
		{a(0, "\x72\xd5"), a(0, secondConfig), a(0, secondFrame)},
		{a(0, "\x91ac-3\x0b\x77\x00\x00\x1e\x40\x40\x00\x00\x00\x00\x00"), a(0, "\x2f\xff\xfb\x14\x00\x00")},
	} {
		var file []byte
		for _, s := range steps {
			file = s.Append(file)
		}
		f.Add(file)
	}
	f.Fuzz(func(t *testing.T, file []byte) {
		var steps []step
		for t := range Tags(file) {
			steps = append(steps, step{Tag: t}.after(time.Duration(len(steps))))
		}
		demux(t, Demuxer{}, steps...)
	})
}

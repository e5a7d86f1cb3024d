package flv

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/bluenviron/gortmplib/pkg/amf0"

	"weir/proxy/rtp"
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

// demux returns a transcript in which each SDP appears as its encodings, with the second at which it was known.
func demux(d *Demuxer, steps ...step) string {
	r, start, isDescribed := &transcript{}, time.Unix(1e9, 0), false
	for _, s := range steps {
		now := start.Add(s.arrival)
		if d.Write(s.Tag, now); !isDescribed {
			session, err := d.Describe(now)
			if err != nil {
				return err.Error()
			} else if session == nil {
				continue
			}
			isDescribed, r.isVideo = true, nil
			for _, m := range session.Media {
				fmt.Fprintf(r, " %.5s/%d", m.Encoding, m.ClockRate/1000)
				r.isVideo = append(r.isVideo, m.Type == "video")
			}
			fmt.Fprintf(r, "@%v:", s.arrival)
		}
		if err := d.Flush(r, now); errors.Is(err, ErrTracksChanged) {
			isDescribed = false
			r.WriteString(" |")
		}
	}
	return strings.TrimSpace(r.String())
}

func TestSenderQuirks(t *testing.T) {
	both, onlyVideo, onlyAudio := metadata("videocodecid", "audiocodecid"), metadata("videocodecid"),
		metadata("audiocodecid")
	vc, ac := v(0, videoConfig), a(0, audioConfig)
	const av, h264, aac = "H264/90 MPEG4/48", "H264/90@0s:", "MPEG4/48@0s:"
	f := func(name, want string, steps ...step) {
		t.Helper()
		if got := demux(&Demuxer{}, steps...); got != want {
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
	f("GLive: video after the wait begins a new life", "MPEG4/48@2s: a0 a96000 | "+av+"@3s: v3000.. a144000",
		both, ac, a(0, audioFrame), a(2000, audioFrame).after(2), vc.after(3), v(3000, key).after(3),
		a(3000, audioFrame).after(3))
	f("audio alone", aac+" a0", onlyAudio, ac, a(0, audioFrame))
	f("no configuration: parameter sets in band", h264+" v40..", onlyVideo, v(0, delta),
		v(40, key[:5]+"\x00\x00\x00\x19"+sps+"\x00\x00\x00\x04"+pps+idr))
	f("start codes instead of lengths", h264+" v0..", onlyVideo, vc, v(0, key[:5]+"\x00\x00\x00\x01\x65\x88\x84\x21"))
	f("a new video configuration", h264+" v0.. v40..", onlyVideo, vc, v(0, key),
		v(40, strings.Replace(videoConfig, "\xc0\x28", "\xc0\x29", 2)), v(40, key))
	f("a new sample rate begins a new life", aac+" a0 | MPEG4/44@0s: a926 a1950", onlyAudio, ac, a(0, audioFrame),
		a(0, "\xaf\x00\x12\x10"), a(21, audioFrame), a(44, audioFrame))

	f("the composition offset is signed", h264+" v80.. v0", onlyVideo, vc,
		v(0, "\x17\x01\x00\x00\x50"+idr), v(40, "\x27\x01\xff\xff\xd8"+slice))
	for _, bits := range []int{24, 31, 32} {
		f(fmt.Sprint("times wrap at ", bits, " bits"), h264+" v0.. v40", onlyVideo, vc,
			v(uint32(uint64(1)<<bits-30), key), v(10, delta))
	}
	f("times pass 24 bits", h264+" v0.. v40", onlyVideo, vc, v(1<<24-30, key), v(1<<24+10, delta))
	f("AAC is counted in samples until the times part", aac+" a0 a1024 a2048 a9600 a10624", onlyAudio, ac,
		a(0, audioFrame), a(21, audioFrame), a(43, audioFrame), a(200, audioFrame), a(221, audioFrame))

	f("silence, command frames, ends of sequence and unknown tags are skipped", av+"@0s: v0.. v40", both, vc, ac,
		v(0, key), a(0, ""), v(0, "\x57\x00"), v(0, "\x17\x02\x00\x00\x00"), step{Tag: Tag{Type: 99, Body: []byte{1}}},
		v(0, "\x94hvc1\x02\x00\x09colorInfo"), a(0, "\x94Opus\x01\x02"), v(0, "\x9fwhat?"), v(40, delta))
	f("the unofficial ID of H.265", "H265/90@0s: v0", onlyVideo, v(0, "\x1c\x01\x00\x00\x00"+idr265))
	f("Enhanced H.265, with and without an offset", "H265/90@0s: v40 v80", onlyVideo,
		v(0, "\x91hvc1\x00\x00\x28"+idr265), v(80, "\x93hvc1"+idr265))
	f("AV1 gets its sequence header", "AV1/90@0s: v0. v40", onlyVideo, v(0, "\x90av01\x81\x00\x0c\x00"+av1Head),
		v(0, "\x91av01\x12\x00\x32\x01\x10"), v(40, "\xa1av01\x32\x01\x30"))
	f("ModEx", h264+" v0..", onlyVideo, vc, v(0, "\x97\x02\x00\x00\x01\x03avc1"+idr))
	f("another track beside the original form", h264+" v0..", onlyVideo, vc, v(0, "\x96\x03hvc1\x01"+idr265), v(0, key))
	f("many tracks in a message", h264+" v0..", onlyVideo, vc,
		v(0, "\x96\x13avc1\x01\x00\x00\x07"+slice+"\x00\x00\x00\x07"+idr))
	f("many codecs in a message", "opus/48@0s: a0", onlyAudio,
		a(0, "\x95\x21mp4a\x01\x00\x00\x01\x21Opus\x00\x00\x00\x02\xf8\xff"))
	f("Opus", "opus/48@0s: a0 a960", onlyAudio, a(0, "\x91Opus\xf8\xff\xfe"), a(21, "\x91Opus\xf8\xff\xfe"))
	mp3Frame := "\xff\xfb\x14\x00" + strings.Repeat("\x00", 92) // 24 ms
	f("MP3, two frames in a tag", "MPA/90@0s: a0 a2160", onlyAudio, a(0, "\x2f"+mp3Frame+mp3Frame))
	f("G.711 is split", "PCMA/8@0s: a0 a1024", onlyAudio, a(0, "\x72"+strings.Repeat("\xd5", 1600)))
	f("E-AC-3", "eac3/48@0s: a0", onlyAudio, a(0, "\x91ec-3\x0b\x77\x00\x05\x34\x87\x00\x00\x00\x00\x00\x00"))
	f("only unsupported codecs", `no supported track: the video ("Sorenson") is not supported`,
		v(0, "\x12\x00\x00\x84\x00"), v(2000, "\x12\x00\x00\x84\x00").after(2))
}

func TestLateTrackCanBeDropped(t *testing.T) {
	got := demux(&Demuxer{DropsLateTracks: true}, metadata("videocodecid"), v(0, videoConfig), v(0, key),
		a(0, audioConfig), a(0, audioFrame), v(40, delta))
	if want := "H264/90@0s: v0.. v40"; got != want {
		t.Errorf("got %s, want %s", got, want)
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
		{a(0, "\x72\xd5")},
		{a(0, "\x91ac-3\x0b\x77\x00\x00\x1e\x40\x40\x00\x00\x00\x00\x00"), a(0, "\x2f\xff\xfb\x14\x00\x00")},
	} {
		var file []byte
		for _, s := range steps {
			file = s.Append(file)
		}
		f.Add(file)
	}
	f.Fuzz(func(_ *testing.T, file []byte) {
		var steps []step
		for t := range Tags(file) {
			steps = append(steps, step{Tag: t}.after(time.Duration(len(steps))))
		}
		demux(&Demuxer{}, steps...)
	})
}

package bmff

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/cliptest"
	"weir/splitter/internal/format/mpegts"
	"weir/splitter/internal/format/muxtest"
	"weir/splitter/internal/media"
)

// muxClip muxes an RTP clip into an init segment and one media segment.
func muxClip(t testing.TB, clip *cliptest.Clip) (head, segment []byte) {
	t.Helper()
	p, err := muxtest.NewMP4(clip, clip.Media)
	proxytest.Must(t, err)
	begin := p.Newest()
	for p.Work(1000) {
	}
	p.Close()
	for f := begin.Next(t.Context()); f != nil; f = f.Next(t.Context()) {
		head, segment = f.Head.Bytes, append(segment, f.Bytes...)
	}
	return head, segment
}

func sampleClip(t testing.TB) (head, segment []byte) {
	t.Helper()
	file, err := os.ReadFile("../../../../proxy/server/origintest/clip.ts")
	proxytest.Must(t, err)
	r := &cliptest.DemuxSink{}
	proxytest.Must(t, mpegts.NewDemuxer(r).Demux(file))
	return muxClip(t, &r.Clip)
}

func parse(t testing.TB, head, segment []byte) (*InitSegment, []media.Frame) {
	t.Helper()
	h, err := ReadInit(head)
	proxytest.Must(t, err)
	samples, err := h.Frames(segment)
	proxytest.Must(t, err)
	return h, samples
}

// Samples survive a round trip through RTP and the MP4 muxer.
func TestSamplesRoundTrip(t *testing.T) {
	head, segment := sampleClip(t)
	h, samples := parse(t, head, segment)
	again := &cliptest.Clip{}
	config, err := Describe(h.Tracks)
	proxytest.Must(t, err)
	again.Media = config.Media
	for i, track := range h.Tracks {
		again.First = append(again.First, track.Timestamp(samples[0].PTS))
		w := track.NewPacketizer(i)
		for _, s := range samples {
			if s.Track == i {
				track.WriteFrame(w, &s, func(pkt []byte) {
					if len(rtp.Payload(pkt)) > maxPayload {
						t.Fatalf("a payload has %d bytes", len(rtp.Payload(pkt)))
					}
					again.Packets = append(again.Packets,
						cliptest.Packet{Track: i, At: s.DTS.Seconds(), Raw: bytes.Clone(pkt)})
				})
			}
		}
	}
	slices.SortStableFunc(again.Packets, func(a, b cliptest.Packet) int { return cmp.Compare(a.At, b.At) })
	of := func(all []media.Frame, track int) (some []media.Frame) {
		for _, s := range all {
			if s.Track == track {
				some = append(some, s)
			}
		}
		return some
	}
	head, segment = muxClip(t, again)
	_, twice := parse(t, head, segment)
	for track, least := range []int{190, 300} { // in 8 s
		a, b := of(samples, track), of(twice, track)
		if len(a) < least || len(b) < len(a)-3 {
			t.Fatalf("track %d has %d samples, and %d after the round trip", track, len(a), len(b))
		}
		for i := range b {
			if d := (b[i].PTS - b[0].PTS) - (a[i].PTS - a[0].PTS); !bytes.Equal(a[i].Data, b[i].Data) ||
				d.Abs() > time.Millisecond {
				t.Fatalf("sample %d of track %d: %d bytes became %d, with a PTS error of %v", i, track, len(a[i].Data),
					len(b[i].Data), d)
			}
		}
	}
}

// A segment without tfdt boxes continues the previous one, unless it is read again.
func TestSegmentsWithoutTfdt(t *testing.T) {
	file := func(name string) []byte {
		b, err := os.ReadFile("../../vod/testdata/media/" + name)
		proxytest.Must(t, err)
		return b
	}
	h, _ := parse(t, file("init.mp4"), nil)
	for _, name := range []string{"fmp4_0.m4s", "fmp4_0.m4s", "fmp4_1.m4s", "fmp4_1.m4s", "fmp4_2.m4s"} {
		_, want := parse(t, file("init.mp4"), file(name))
		got, err := h.Frames(bytes.ReplaceAll(file(name), []byte("tfdt"), []byte("free")))
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %v, and the %d samples differ from the %d with tfdt", name, err, len(got), len(want))
		}
	}
}

// A keyframe without parameter sets gets those of the init segment.
func TestKeyframeGetsParameterSets(t *testing.T) {
	track := &Track{codec: rtp.H264, sets: [][]byte{{0x67, 1}, {0x68, 2}}}
	f := func(frame, want string) {
		t.Helper()
		var data []byte
		for u := range strings.SplitSeq(frame, " ") {
			data = append(append(data, 0, 0, 0, byte(len(u))), u...)
		}
		if got := string(bytes.Join(track.appendNALUnits(nil, data), []byte(" "))); got != want {
			t.Errorf("%q becomes %q, want %q", frame, got, want)
		}
	}
	f("\x41ordinary", "\x41ordinary")
	f("\x65key", "\x67\x01 \x68\x02 \x65key")
	f("\x09\x10 \x65key", "\x09\x10 \x67\x01 \x68\x02 \x65key")
	f("\x09\x10\x00\x00\x00\x01\x65key", "\x09\x10 \x67\x01 \x68\x02 \x65key")
	f("\x09\x10\x00\x00\x01\x06sei \x65key", "\x09\x10 \x67\x01 \x68\x02 \x06sei \x65key")
	f("\x67set \x65key", "\x67set \x65key")
}

// An encrypted track is refused with an error that mentions DRM.
func TestDRMIsRefused(t *testing.T) {
	head, _ := sampleClip(t)
	_, err := ReadInit(bytes.Replace(head, []byte("avc1"), []byte("encv"), -1))
	if err == nil || !strings.Contains(err.Error(), "DRM") {
		t.Errorf("%v", err)
	}
}

// A segment that declares too many samples is refused before they are allocated.
func TestSampleCountIsBounded(t *testing.T) {
	head, _ := sampleClip(t)
	h, err := ReadInit(head)
	proxytest.Must(t, err)
	atom := func(kind string, parts ...[]byte) []byte {
		body := bytes.Join(parts, nil)
		return append(append(binary.BigEndian.AppendUint32(nil, uint32(8+len(body))), kind...), body...)
	}
	f := func(runs int, want bool) {
		t.Helper()
		track := binary.BigEndian.AppendUint32([]byte{0, 2, 0, 0}, h.parser.ids[0])
		run := atom("trun", []byte{0, 0, 0, 0, 0, 0, 4, 0}) // 1024 samples with default values
		segment := atom("moof", atom("mfhd", make([]byte, 8)),
			atom("traf", atom("tfhd", track), bytes.Repeat(run, runs)))
		segment = append(segment, atom("mdat")...)
		if samples, err := h.Frames(segment); (err == nil) != want || len(samples) > maxSamples {
			t.Errorf("%d samples of %d bytes: %v", len(samples), len(segment), err)
		}
	}
	f(1, true)
	f(1000, false)
}

// A sample entry of a megabyte of empty boxes takes neither quadratic time nor many times its size.
func TestEntryChildrenAreBounded(t *testing.T) {
	children := bytes.Repeat([]byte("\x00\x00\x00\x08free"), 1<<17)
	audio := decodeAudioEntry(Box{Type: "mp4a", Payload: append(make([]byte, audioFieldsSize), children...)})
	video, _ := decodeVisualEntry(Box{Type: "avc1", Payload: append(make([]byte, visualFieldsSize), children...)})
	if a, v := len(audio.Children), len(video.Children); max(a, v) > maxEntryChildren {
		t.Errorf("the entries have %d and %d children", a, v)
	}
}

func FuzzSamples(f *testing.F) {
	head, segment := sampleClip(f)
	f.Add(head, segment[:min(len(segment), 20_000)], 30, byte(1))
	const emsg = "\x00\x00\x00\x00emsg\x00\x00\x00\x00urn:scte:scte35:2013:bin\x00\x00scaltimelong  id."
	f.Add(head, []byte(emsg), 0, byte(0))
	f.Fuzz(func(_ *testing.T, head, segment []byte, at int, with byte) {
		if len(segment) > 0 {
			segment = bytes.Clone(segment)
			segment[uint(at)%uint(len(segment))] ^= with
		}
		VideoFormatOf(head)
		Events(segment, 0)
		h, err := ReadInit(head)
		if err != nil {
			return
		}
		samples, _ := h.Frames(segment) //nolint:errcheck // errors are expected
		for _, s := range samples {
			track := h.Tracks[s.Track]
			track.WriteFrame(track.NewPacketizer(0), &s, func([]byte) {})
		}
	})
}

// The SDP and the RTP packets must not change between releases, because the edges of a cluster compare SDPs.
func TestGoldenOutput(t *testing.T) {
	file := func(name string) []byte {
		b, err := os.ReadFile("../../vod/testdata/media/" + name)
		proxytest.Must(t, err)
		return b
	}
	f := func(init string, segment []byte, want string) {
		t.Helper()
		h, samples := parse(t, file(init), segment)
		description, err := Describe(h.Tracks)
		proxytest.Must(t, err)
		digest := sha256.New()
		digest.Write(description.ForViewers())
		for _, s := range samples {
			track := h.Tracks[s.Track]
			track.WriteFrame(track.NewPacketizer(s.Track), &s, func(pkt []byte) { digest.Write(pkt) })
		}
		if got := fmt.Sprintf("%.8x", digest.Sum(nil)); got != want {
			t.Errorf("%s: digest %s, want %s, with this SDP:\n%s", init, got, want, description.ForViewers())
		}
	}
	f("init.mp4", file("fmp4_0.m4s"), "5f60548927aeb53f")
	f("h265_ac3.mp4", nil, "9478b0ae78e5e7a4")
	f("av1_mp3.mp4", nil, "0be782c23bebbfda")
	f("vp9_opus.mp4", nil, "96c2257b5ccc8160")
}

func Describe(tracks []*Track) (*sdp.Session, error) {
	var all []media.Track
	for _, t := range tracks {
		all = append(all, t.Track)
	}
	return media.Describe(all, payloadType)
}

package flv

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bluenviron/gortmplib/pkg/amf0"

	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
	"weir/proxy/proxytest"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
	"weir/splitter/internal/media/frames/framestest"
)

// A packetQueue connects a Demuxer to a Packager.
type packetQueue struct {
	media   []sdp.Media
	packets [][]byte
	tracks  []int
}

func (q *packetQueue) Align(ts uint32, from, to int) uint32 {
	return uint32(codec.Rescale(int64(ts), q.media[from].ClockRate, q.media[to].ClockRate))
}

func (q *packetQueue) Packet() (pkt []byte, track int) {
	if len(q.packets) > 0 {
		pkt, track, q.packets, q.tracks = q.packets[0], q.tracks[0], q.packets[1:], q.tracks[1:]
	}
	return pkt, track
}

type queueSink struct{ *packetQueue }

func (queueSink) Report(int, uint64, uint32) {}

func (s queueSink) Packet(track int, pkt []byte, _ time.Time) {
	s.packets, s.tracks = append(s.packets, bytes.Clone(pkt)), append(s.tracks, track)
}

// repackage converts tags to RTP and back, and returns the first burst at which a viewer can start.
func repackage(t *testing.T, steps ...step) *Burst {
	t.Helper()
	d, now := &Demuxer{}, time.Now()
	for _, s := range steps {
		d.Write(s.Tag, now)
	}
	session, err := d.Describe(now.Add(trackTimeout))
	proxytest.Must(t, err)
	q := &packetQueue{media: session.Media}
	proxytest.Must(t, d.Flush(queueSink{q}, now))
	p, err := NewPackager(media.Tracks(session.Media))
	proxytest.Must(t, err)
	reader := framestest.NewReader(q, p)
	for p.tracker.Newest().Bytes == nil && reader.Work(1) {
	}
	first := p.tracker.Newest()
	reader.Work(1 << 30)
	p.Close()
	return first
}

func TestEachCodecSurvivesARoundTrip(t *testing.T) {
	f := func(typ TagType, flags byte, config, frame string) {
		t.Helper()
		steps := []step{{Tag: Tag{typ, 0, []byte(config)}}}
		for i := range uint32(12) {
			steps = append(steps, step{Tag: Tag{typ, 21 * i, []byte(frame)}})
		}
		b := repackage(t, steps...)
		var gotConfig []byte
		if tags := b.ConfigTags(nil); len(tags) > 1 {
			gotConfig = tags[1].Body
		}
		got := slices.Collect(Tags(b.Bytes))[0].Body
		if string(gotConfig) != config || string(got) != frame || b.Config.FileHeader()[4] != flags {
			t.Errorf("got %q, %q and flags %d, want %q, %q and %d", gotConfig, got, b.Config.FileHeader()[4],
				config, frame, flags)
		}
	}
	f(Video, 1, videoConfig, key[:5]+"\x00\x00\x00\x19"+sps+"\x00\x00\x00\x04"+pps+idr)
	f(Video, 1, "\x90av01\x81\x04\x0c\x00"+av1Head, "\x91av01"+av1Head+"\x32\x01\x10")
	f(Audio, 4, audioConfig, audioFrame)
	f(Audio, 4, "\x90OpusOpusHead\x01\x02\x38\x01\x80\xbb\x00\x00\x00\x00\x00", "\x91Opus\xf8\xff\xfe")
	f(Audio, 4, "", "\x2f\xff\xfb\x14\x00"+strings.Repeat("\x00", 92))
	f(Audio, 4, "", "\x72"+strings.Repeat("\xd5", 168))
	f(Audio, 4, "", "\x83"+strings.Repeat("\xff", 336))
}

func TestMetadata(t *testing.T) {
	f := func(videoLines, audioLines, want string) {
		t.Helper()
		video := media.VideoTrack(media.H264)
		audio, _ := media.AACTrack([]byte(audioConfig[2:]))
		session, err := sdp.Parse([]byte(video.Section(96) + videoLines + audio.Section(97) + audioLines))
		proxytest.Must(t, err)
		p, err := NewPackager(media.Tracks(session.Media))
		proxytest.Must(t, err)
		p.video.params, err = media.ParseVideoParams(rtp.H264, [][]byte{[]byte(sps), []byte(pps)})
		proxytest.Must(t, err)
		p.configure()
		want = "[onMetaData [{videocodecid 7} {width 1920} {height 1080} " + want +
			"{audiosamplerate 48000} {audiosamplesize 16} {audiochannels 2} {stereo true} {encoder Weir}]]"
		if got := fmt.Sprint(DecodeAMF(p.config.metadata)); got != want {
			t.Errorf("\n got %s\nwant %s", got, want)
		}
	}
	f("", "", "{framerate 30} {audiocodecid 10} ") // from the SPS
	f("a=framerate:NaN\n", "a=x-datarate:-1\n", "{framerate 30} {audiocodecid 10} ")
	f("a=framerate:29.97\nb=AS:2500\n", "a=x-datarate:128\n",
		"{framerate 29.97} {videodatarate 2500} {audiocodecid 10} {audiodatarate 128} ")
}

func TestMetadataKeepsTheRatesOfTheEncoder(t *testing.T) {
	rates := amf0.ECMAArray{number("framerate", 29.97), number("videodatarate", 2500), number("audiodatarate", 160)}
	b := repackage(t, step{Tag: Tag{Type: Data, Body: EncodeAMF("onMetaData", rates)}},
		v(0, videoConfig), a(0, audioConfig), v(0, key), v(40, delta), v(80, delta))
	got := DecodeAMF(b.Config.metadata)[1].(amf0.Object)
	for _, want := range rates {
		if !slices.Contains(got, want) {
			t.Errorf("%v lacks %v", got, want)
		}
	}
}

func TestBursts(t *testing.T) {
	newConfig := strings.Replace(videoConfig, "\xc0\x28", "\xc0\x29", 2)
	steps := []step{v(0, videoConfig), a(0, audioConfig), v(0, key)}
	for ms := uint32(40); ms <= 200; ms += 40 {
		steps = append(steps, v(ms, delta))
	}
	steps = append(steps, a(200, audioFrame), v(240, newConfig), v(240, key), v(280, delta), v(320, delta))
	first, got, config := repackage(t, steps...), "", (*Config)(nil)
	for b := first; b != nil; b = b.After() {
		for _, tag := range b.ConfigTags(config) {
			got += fmt.Sprintf("config%d ", tag.Type)
		}
		for tag := range Tags(b.Bytes) {
			got += fmt.Sprintf("%d@%d ", tag.Type, tag.Time-first.Time)
		}
		got, config = got+"| ", b.Config
	}
	want := "config18 config9 config8 9@0 | 9@40 9@80 9@120 | 9@160 9@200 8@200 | config9 9@240 | 9@280 9@320 | "
	if got != want {
		t.Errorf("\n got %s\nwant %s", got, want)
	}
}

// Frames that hardly advance in time do not gather without limit.
func TestBurstIsBounded(t *testing.T) {
	steps := []step{v(0, videoConfig), v(0, key)}
	for ms := range uint32(60) {
		steps = append(steps, v(ms+1, delta[:5]+"\x00\x01\x00\x00\x41\x9a"+strings.Repeat("\x01", 1<<16-2)))
	}
	total := 0
	for b := repackage(t, steps...); b != nil; b = b.After() {
		if total += len(b.Bytes); len(b.Bytes) > maxBurst+1<<17 {
			t.Errorf("a burst of %d bytes", len(b.Bytes))
		}
	}
	if total < 3*maxBurst {
		t.Errorf("only %d bytes", total)
	}
}

func TestTagTimeHasItsTopByteLast(t *testing.T) {
	b := Tag{Video, 0x01020304, []byte("x")}.Append(nil)
	if want := "\x09\x00\x00\x01\x02\x03\x04\x01\x00\x00\x00x\x00\x00\x00\x0c"; string(b) != want {
		t.Errorf("got %q, want %q", b, want)
	}
	if tags := slices.Collect(Tags(b)); len(tags) != 1 || tags[0].Time != 0x01020304 {
		t.Errorf("read back as %v", tags)
	}
}

func TestAACIsPreferredAndMP2IsLeftOut(t *testing.T) {
	aac, _ := media.AACTrack([]byte{0x11, 0x90})
	mpeg := media.AudioTrack(media.MPEGAudio, 0, 0)
	if p, err := NewPackager([]media.Track{mpeg, aac}); err != nil || p.Tracks()[0] != aac {
		t.Errorf("AAC is not chosen: %v", err)
	}
	mpeg.IsMP2 = true
	if _, err := NewPackager([]media.Track{mpeg}); err == nil {
		t.Error("MP2 is carried")
	}
}

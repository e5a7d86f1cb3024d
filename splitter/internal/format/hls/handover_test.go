package hls

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"weir/proxy/proxytest"
	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/media"
)

// newRealFragments returns a function that makes the next n fragments of a camera at 25 fps, as valid MP4.
func newRealFragments(entry string, start time.Duration) func(n int) []*mp4.Fragment {
	camera := newFragmentSource(40*time.Millisecond, 50)
	camera.at = start
	camera.init = mp4.InitSegmentOf(&mp4.TrackConfig{
		Track: media.VideoTrack(media.H264), CodecString: "avc1.64001F", Width: 1280, Height: 720, Entry: []byte(entry),
	})
	return func(n int) []*mp4.Fragment {
		all := camera.next(n)
		for _, f := range all {
			var b mp4.FragmentBuilder
			b.StartTrack(1, int64(f.Begins*9/100_000))
			b.Add(f.Bytes, int(f.Lasts*9/100_000), 0, f.Key)
			f.Bytes = b.Fragment(1)
		}
		return all
	}
}

func encodeSealed(t testing.TB, m *Muxer) []byte {
	t.Helper()
	if !m.Seal() {
		t.Fatal("nothing to seal")
	}
	var b bytes.Buffer
	_, err := m.WriteTo(&b)
	proxytest.Must(t, err)
	return b.Bytes()
}

// Wherever in a segment a muxer is sealed, a strict player continues at its successor. Another init segment is listed
// only if it differs.
func TestSuccessorContinuesPlaylist(t *testing.T) {
	t.Parallel()
	for frames := 200; frames < 250; frames += 7 {
		old := newTestMuxer(Options{})
		old.Add(newRealFragments("a", 0)(frames)...)
		p := newPlayer(t, old)
		before := p.reload()
		sealed, err := Read(bytes.NewReader(encodeSealed(t, old)), Options{})
		proxytest.Must(t, err)
		if got, want := get(t, sealed, LowLatencyPlaylist), get(t, old, LowLatencyPlaylist); got != want {
			t.Fatalf("the decoded playlist is\n%s\nwant\n%s", got, want)
		}
		next, start := sealed.Resume(old.opt)
		entry, maps := "a", 1
		if frames%2 == 1 {
			entry, maps = "b", 2
		}
		camera := newRealFragments(entry, start)
		p.m, p.seen = next, map[string]string{}
		for range 100 {
			p.reload()
			next.Add(camera(1)...)
		}
		after := p.reload()
		if p.discontinuities != 1 || strings.Count(after, "#EXT-X-MAP") != maps ||
			tag(after, "PROGRAM-DATE-TIME") != tag(before, "PROGRAM-DATE-TIME") {
			t.Errorf("after %d frames:\n%s", frames, after)
		}
	}
}

func TestSealEndsBlockingRequests(t *testing.T) {
	t.Parallel()
	m := newTestMuxer(Options{})
	if newTestMuxer(Options{}).Seal() {
		t.Error("a muxer without a playlist has a window")
	}
	m.Add(newRealFragments("a", 0)(200)...)
	m.Seal()
	if _, err := m.Get(t.Context(), LowLatencyPlaylist, url.Values{"_HLS_msn": {"5"}}); !errors.Is(err, ErrEnded) {
		t.Errorf("a blocking reload: %v", err)
	}
}

func TestReadRejectsBadWindows(t *testing.T) {
	t.Parallel()
	m := newTestMuxer(Options{})
	m.Add(newRealFragments("a", 0)(200)...)
	good := encodeSealed(t, m)
	f := func(what string, b []byte, o Options) {
		t.Helper()
		if _, err := Read(bytes.NewReader(b), o); err == nil {
			t.Errorf("%s is accepted", what)
		}
	}
	f("a window above MaxBytes", good, Options{MaxBytes: 1000})
	f("a truncated window", good[:len(good)-1], Options{})
	f("a gap in the numbers", bytes.Replace(good, []byte(`"Number":1,"D`), []byte(`"Number":9,"D`), 1), Options{})
	f("a damaged fragment", bytes.Replace(good, []byte("\x00\x00\x00\x01\x00\x00\x00\x14tfdt"),
		[]byte("\x00\x00\x00\x07\x00\x00\x00\x14tfdt"), 1), Options{})
}

// A reader that ignores wireMuxer.Open needs a window whose segments are all complete.
func TestOpenSegmentIsEncodedAsComplete(t *testing.T) {
	t.Parallel()
	m := newTestMuxer(Options{})
	m.Add(newRealFragments("a", 0)(170)...)
	var head wireMuxer
	proxytest.Must(t, head.read(bytes.NewReader(encodeSealed(t, m))))
	n := len(head.Segments) - 1
	open, last := head.Segments[n], head.Segments[n-1]
	if len(last.Parts) != len(m.open().parts) || len(last.Parts) == 0 || open.Parts != nil {
		t.Errorf("the window ends with %+v and %+v", last, open)
	}
	if open.Number != last.Number+1 || open.Start != m.open().end() || head.Listed != m.listed+1 {
		t.Errorf("%d segments are listed before %+v", head.Listed, open)
	}
}

// encodeAsRelease10 encodes a muxer as release 10 seals it: the open segment is complete, unless it has no part. It
// then keeps the KeySize of its keyframe.
func encodeAsRelease10(t testing.TB, m *Muxer) []byte {
	t.Helper()
	keySize := m.open().keySize
	media := bytes.NewBuffer(encodeSealed(t, m))
	var head wireMuxer
	proxytest.Must(t, head.read(media))
	if head.Open == nil {
		head.Segments[len(head.Segments)-1].KeySize = keySize
	}
	head.Open, head.Served = nil, nil
	text, err := json.Marshal(head)
	proxytest.Must(t, err)
	return slices.Concat(binary.BigEndian.AppendUint32(nil, uint32(len(text))), text, media.Bytes())
}

func TestWindowOfRelease10IsRead(t *testing.T) {
	t.Parallel()
	for frames := 200; frames < 250; frames++ {
		old := newTestMuxer(Options{})
		old.Add(newRealFragments("a", 0)(frames)...)
		m, err := Read(bytes.NewReader(encodeAsRelease10(t, old)), Options{})
		if err != nil {
			t.Fatalf("sealed after %d frames: %v", frames, err)
		}
		if m.End() != old.open().end() || m.open().keySize != 0 {
			t.Errorf("sealed after %d frames:\n%s", frames, get(t, m, LowLatencyPlaylist))
		}
	}
}

func FuzzRead(f *testing.F) {
	m := newTestMuxer(Options{})
	m.Add(newRealFragments("a", 0)(110)...)
	var checkpoint bytes.Buffer
	_, err := m.Checkpoint(nil).WriteTo(&checkpoint)
	proxytest.Must(f, err)
	f.Add(checkpoint.Bytes())
	copied, err := Read(&checkpoint, Options{})
	proxytest.Must(f, err)
	m.Add(newRealFragments("a", m.End())(60)...)
	var update bytes.Buffer
	_, err = m.Checkpoint(copied.Progress()).WriteTo(&update)
	proxytest.Must(f, err)
	f.Add(update.Bytes())
	f.Add(encodeSealed(f, m))
	program := newBroadcast(f, aacTrack("en"), aacTrack("de"), subtitleTrack("en"))
	program.video = []byte{0, 0, 0, 1, 0x41}
	program.play(5 * time.Second)
	f.Add(encodeSealed(f, program.m))
	f.Fuzz(func(t *testing.T, b []byte) {
		sealed, err := ReadCopy(bytes.NewReader(b), Options{MaxBytes: 1 << 20}, copied)
		if err != nil {
			return
		}
		next, start := sealed.Resume(m.opt)
		next.Add(newRealFragments("a", start)(60)...)
		get(t, next, LowLatencyPlaylist)
	})
}

// In an upgrade, the old process goes on adding fragments to a sealed muxer, even one that has had no playlist.
func TestMuxerSealedDuringStartupIgnoresFragments(t *testing.T) {
	t.Parallel()
	m := newTestMuxer(Options{})
	m.Seal()
	addFrames(m, numberedFrames(0, 300, 1000, 0), 0)
	if m.HasPlaylist() {
		t.Error("the sealed muxer has started a playlist")
	}
}

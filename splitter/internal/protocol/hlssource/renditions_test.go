package hlssource

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"weir/proxy/format/rtp"
	"weir/proxy/proxytest"
	"weir/splitter/internal/format/bmff"
	"weir/splitter/internal/media"
)

// trackStats holds the RTP timestamps of a track's last sender report and first packet, and its packet count.
type trackStats struct {
	report, first uint32
	packets       int
}

// A statsSink sends updates of the trackStats to the test's goroutine.
type statsSink struct{ events chan func(media []trackStats) }

func (l statsSink) Packet(medium int, pkt []byte, _ time.Time) {
	ts := rtp.Timestamp(pkt)
	l.events <- func(media []trackStats) {
		if m := &media[medium]; m.packets == 0 {
			m.first = ts
		}
		media[medium].packets++
	}
}
func (l statsSink) Report(medium int, _ uint64, ts uint32) {
	l.events <- func(media []trackStats) { media[medium].report = ts }
}
func (statsSink) Lost(int)     {}
func (statsSink) Title(string) {}

// Live fMP4 playlists play with audio and video in sync: muxed, encrypted, or with a separate audio rendition.
func TestFMP4Playlists(t *testing.T) {
	s := newFMP4Clip(t)
	files := map[string][]byte{
		"init": s.init.Bytes, "init.aes": encryptSegment(s.init.Bytes, aesKey, testIV), "key": aesKey,
	}
	n := len(s.segments)
	for i, fragments := range s.segments {
		whole := bytes.Join(fragments, nil)
		files[fmt.Sprint(i)], files[fmt.Sprint(i, ".aes")] = whole, encryptSegment(whole, aesKey, testIV)
		for k, track := range s.init.SplitTracks(fragments...) {
			files[fmt.Sprint("track", k, "-", i)] = bytes.Join(track.Fragment(int64(i)+1, 0), nil)
		}
	}
	for k := range s.init.Configs() {
		files[fmt.Sprint("track", k)] = s.init.Track(k).Bytes
	}
	list := func(before, name string) []byte {
		text := "#EXTM3U\n#EXT-X-TARGETDURATION:2\n" + before
		for i := range n {
			text += "#EXTINF:2,\n" + strings.Replace(name, "N", fmt.Sprint(i), 1) + "\n"
		}
		return []byte(text)
	}
	files["muxed.m3u8"] = list("#EXT-X-MAP:URI=\"init\"\n", "N")
	files["encrypted.m3u8"] = list("#EXT-X-KEY:METHOD=AES-128,URI=\"key\",IV=0x7\n#EXT-X-MAP:URI=\"init.aes\"\n",
		"N.aes")
	files["video.m3u8"], files["audio.m3u8"] = list("#EXT-X-MAP:URI=\"track0\"\n", "track0-N"),
		list("#EXT-X-MAP:URI=\"track1\"\n", "track1-N")
	files["separate.m3u8"] = []byte(
		"#EXTM3U\n#EXT-X-MEDIA:TYPE=AUDIO,GROUP-ID=\"other\",URI=\"none\"\n" +
			"#EXT-X-MEDIA:TYPE=AUDIO,GROUP-ID=\"a\",URI=\"none\"\n" +
			"#EXT-X-MEDIA:TYPE=AUDIO,GROUP-ID=\"a\",DEFAULT=YES,URI=\"none\"," +
			"CHARACTERISTICS=\"public.accessibility.describes-video\"\n" +
			"#EXT-X-MEDIA:TYPE=AUDIO,GROUP-ID=\"a\",DEFAULT=YES,URI=\"audio.m3u8\"\n" +
			"#EXT-X-STREAM-INF:BANDWIDTH=2,AUDIO=\"a\"\nvideo.m3u8\n" +
			"#EXT-X-STREAM-INF:BANDWIDTH=4,CODECS=\"avc1.640028,ec-3\",AUDIO=\"other\"\nvideo.m3u8\n" +
			"#EXT-X-STREAM-INF:BANDWIDTH=3,CODECS=\"av01.0.05M.08, mp4a.40.2\",AUDIO=\"a\"\nnone\n")
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		b, ok := files[strings.TrimPrefix(r.URL.Path, "/")]
		if !ok {
			w.WriteHeader(http.StatusNotFound)
		}
		w.Write(b) //nolint:errcheck // the client may have left
	}))
	defer server.Close()

	desc, err := bmff.ReadInit(s.init.Bytes)
	proxytest.Must(t, err)
	samples := func(segment int) []media.Frame {
		all, err := desc.Frames(files[fmt.Sprint(segment)])
		proxytest.Must(t, err)
		return all
	}
	played := samples(n - holdBack)
	start := played[slices.IndexFunc(played, func(x media.Frame) bool { return x.Track == 0 })].PTS
	f := func(name string, audioSamples []media.Frame) {
		t.Helper()
		stats := playTwoTracks(t, server.URL+"/"+name+".m3u8")
		want := audioSamples[slices.IndexFunc(audioSamples,
			func(x media.Frame) bool { return x.Track == 1 && x.PTS >= start })].PTS - start
		after := func(i int) time.Duration {
			return time.Duration(int32(stats[i].first-stats[i].report)) * time.Second / time.Duration(
				desc.Tracks[i].ClockRate)
		}
		if got := after(1) - after(0); (got-want).Abs() > time.Millisecond || after(0).Abs() > time.Millisecond {
			t.Errorf("%s: video starts after %v and audio %v later, want %v", name, after(0), got, want)
		}
	}
	f("muxed", played)
	f("encrypted", played)
	f("separate", append(samples(n-holdBack-1), played...)) // the first audio may be in the previous segment
}

// playTwoTracks plays a URL until two tracks have five packets each.
func playTwoTracks(t *testing.T, from string) []trackStats {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), proxytest.Timeout)
	defer cancel()
	s, err := openURL(t, ctx, from)
	if err != nil {
		t.Fatalf("%s: %v", from, err)
	}
	defer s.Close()
	l, done, media := statsSink{make(chan func([]trackStats), 10_000)}, make(chan error, 1), make([]trackStats, 2)
	go func() { done <- s.Run(ctx, l) }()
	for media[0].packets < 5 || media[1].packets < 5 {
		select {
		case onFrame := <-l.events:
			onFrame(media)
		case err := <-done:
			t.Fatalf("%s: %v", from, err)
		}
	}
	cancel()
	<-done
	return media
}

// When timestamps jump, as at an ad break, the output timeline continues, and audio stays in sync with video.
func TestTimestampDiscontinuities(t *testing.T) {
	f, video, audio := &demuxingSource{}, &rendition{}, &rendition{}
	play := func(r *rendition, start, duration time.Duration, want time.Duration) {
		t.Helper()
		r.align(f, start)
		if got := start + r.offset; got != want {
			t.Errorf("a segment that starts at %v is played at %v, want %v", start, got, want)
		}
		r.endDTS = start + r.offset + duration
	}
	const s, ms = time.Second, time.Millisecond
	play(video, 100*s, 6*s, 100*s)
	play(audio, 100*s+10*ms, 6*s, 100*s+10*ms)
	play(video, 106*s, 6*s, 106*s)
	play(video, 3*s, 6*s, 112*s) // a discontinuity
	play(audio, 106*s+10*ms, 6*s, 106*s+10*ms)
	play(audio, 3*s-20*ms, 6*s, 112*s-20*ms)
	play(audio, 118*s, 6*s, 118*s-20*ms) // back to the first timeline, audio first
	play(video, 118*s, 6*s, 118*s-20*ms)
	play(video, 130*s, 6*s, 130*s-20*ms) // one segment is missing, while audio continues
	play(video, 154*s, 6*s, 154*s-20*ms) // three are missing
	play(audio, 124*s, 6*s, 124*s-20*ms)
	f.newestDTS = 400 * s
	play(audio, 404*s, 6*s, 404*s-20*ms) // audio returns after minutes of video only

	f, video = &demuxingSource{all: []*rendition{video}}, &rendition{}
	play(video, 100*s, 6*s, 100*s)
	play(video, 112*s, 6*s, 106*s) // a gap in the only rendition is closed
	play(video, 118*s, 6*s, 112*s)
}

// One truncated segment is tolerated, but three in a row end the source.
func TestDamagedSegments(t *testing.T) {
	s, f := newFMP4Clip(t), &demuxingSource{program: &program{}}
	whole := bytes.Join(s.segments[0], nil)
	r, err := f.add(&playlistFollower{}, &downloadedSegment{init: s.init.Bytes, data: whole})
	proxytest.Must(t, err)
	ctx, l := t.Context(), statsSink{make(chan func([]trackStats), 10_000)}
	f.pacer.MaxWait = time.Nanosecond // disables pacing
	for i, data := range [][]byte{whole[:len(whole)-9], whole, whole[:7], whole[:7], whole[:7]} {
		err := r.play(ctx, f, &downloadedSegment{init: s.init.Bytes, data: data}, l)
		if ends := i == 4; (err != nil) != ends {
			t.Errorf("segment %d: %v, want an error: %t", i, err, ends)
		}
		if i == 0 && len(l.events) == 0 {
			t.Error("the intact part of a truncated segment is not played")
		}
	}
}

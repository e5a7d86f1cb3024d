package segmented

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/binary"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	iso "github.com/Eyevinn/mp4ff/mp4"
	"go.uber.org/zap"

	"weir/proxy/format/rtp"
	"weir/proxy/proxytest"
	"weir/splitter/internal/format/hls"
	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/frames"
	"weir/splitter/internal/output/segmentaudio"
	"weir/splitter/internal/timeshift"
)

const (
	stream        = "/tv/one"
	frameInterval = 40 * time.Millisecond
	mediaStart    = 100 * time.Second

	fullHD = "Z0LAKNkAeAIn5YQAAAMABAAAAwDwPGDJIA==" // an SPS
	small  = "Z0LAHtkAoC/5cBEAAAMAAQAAAwAyDxYuSA=="
)

// An edge has a window in simulated time, which counts from its creation.
type edge struct {
	t       *testing.T
	began   time.Time
	dir     string
	window  time.Duration
	archive *timeshift.Archive
	stop    func()

	converter *segmentaudio.Converter
}

// simulate runs a test with an edge that keeps the given time.
func simulate(t *testing.T, window time.Duration, test func(*testing.T, *edge)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		e := &edge{t: t, began: time.Now(), dir: t.TempDir(), window: window}
		e.start()
		defer func() { e.stop() }()
		test(t, e)
	})
}

func (e *edge) start() {
	a, err := timeshift.New(timeshift.Config{
		Dir: e.dir, Budget: 1 << 30, Window: func(string) time.Duration { return e.window }, Log: zap.NewNop(),
	})
	proxytest.Must(e.t, err)
	ctx, cancel := context.WithCancel(e.t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { a.Run(ctx) })
	e.archive, e.stop = a, func() { cancel(); wg.Wait() }
}

func (e *edge) at(seconds float64) time.Time {
	return e.began.Add(time.Duration(seconds * float64(time.Second)))
}

func (e *edge) between(start, end float64) View {
	return View{Range: timeshift.Range{Start: e.at(start), End: e.at(end)}, Began: time.Now()}
}

func (e *edge) from(start float64) View {
	return View{Range: timeshift.Range{Start: e.at(start)}, Began: time.Now()}
}

func (e *edge) snapshot() *timeshift.Window {
	e.t.Helper()
	synctest.Wait()
	w, err := e.archive.Window(e.t.Context(), stream)
	proxytest.Must(e.t, err)
	return w
}

func (e *edge) text(a *hls.Response, err error) string {
	e.t.Helper()
	proxytest.Must(e.t, err)
	return string(bytes.Join(a.Pieces, nil))
}

func (e *edge) index(v View) string { return e.text(Index(e.t.Context(), e.snapshot(), v)) }

func (e *edge) mpd(v View) string { return e.text(MPD(e.t.Context(), e.snapshot(), v)) }

// variant returns the name of the first variant's playlist.
func (e *edge) variant(v View) string { return files(e.index(v))[0] }

func (e *edge) get(name string) string {
	e.t.Helper()
	f, err := ParseFile(name)
	proxytest.Must(e.t, err)
	if f.extension == ".m3u8" {
		return e.text(f.Playlist(e.t.Context(), e.snapshot(), time.Now(), false))
	}
	synctest.Wait()
	return e.text(Media(e.t.Context(), e.archive, e.converter, stream, name))
}

// files returns the lines of a playlist that are URIs.
func files(playlist string) []string {
	return regexp.MustCompile(`(?m)^weir_\S+`).FindAllString(playlist, -1)
}

// find returns the first submatch of a pattern.
func find(t *testing.T, text, pattern string) string {
	t.Helper()
	m := regexp.MustCompile(pattern).FindStringSubmatch(text)
	if m == nil {
		t.Fatalf("no %s in\n%s", pattern, text)
	}
	return m[len(m)-1]
}

func number(t *testing.T, playlist, tag string) int {
	t.Helper()
	n, _ := strconv.Atoi(find(t, playlist, "#EXT-X-"+tag+`:(\d+)`))
	return n
}

// shown decodes a segment with mp4ff, and returns when its first video frame was made, in seconds. It checks that the
// frame's timestamp says the same.
func (e *edge) shown(name string) float64 {
	e.t.Helper()
	f, err := iso.DecodeFile(strings.NewReader(e.get(name)))
	proxytest.Must(e.t, err)
	samples, err := f.Segments[0].Fragments[0].GetFullSamples(&iso.TrexBox{TrackID: 1})
	proxytest.Must(e.t, err)
	made := time.Unix(0, int64(binary.BigEndian.Uint64(samples[0].Data[5:])))
	stamped := time.Unix(0, int64(rtp.Duration(int64(samples[0].DecodeTime), 90000)))
	if made.Sub(stamped).Abs() > 2*frameInterval {
		e.t.Errorf("%s: the frame of %v has the timestamp %v", name, made, stamped)
	}
	return made.Sub(e.began).Seconds()
}

// A source sends 25 fps with a keyframe every 2 s, or every gop, to a muxer that is recorded. Each frame holds its
// time.
type source struct {
	*edge
	tracks   []media.Track
	params   *media.VideoParams
	muxer    *hls.Muxer
	packager *mp4.Packager
	last     *mp4.Fragment
	gop      time.Duration
	now      time.Duration // media time
	drift    time.Duration // how much longer a frame takes than its timestamps say
	audioEnd time.Duration
	recorded chan struct{}
	padding  int // bytes in each video frame
	copies   []func(*media.Frame)
}

func aac(language string) media.Track {
	t, _ := media.AACTrack([]byte{0x11, 0x90})
	t.Language = language
	return t
}

// connect starts a source with video and the given further tracks.
func (e *edge) connect(sps string, tracks ...media.Track) *source {
	s := &source{edge: e, gop: 2 * time.Second, now: mediaStart, audioEnd: mediaStart}
	for i, t := range append([]media.Track{media.VideoTrack(media.H264)}, tracks...) {
		t.ID = i
		s.tracks = append(s.tracks, t)
	}
	set, _ := base64.StdEncoding.DecodeString(sps)
	params, err := media.ParseVideoParams(rtp.H264, [][]byte{set, {0x68, 0xcb, 0x83, 0xcb, 0x20}})
	proxytest.Must(e.t, err)
	s.params = params
	s.record(hls.New(muxerOptions()), 0)
	return s
}

func muxerOptions() hls.Options {
	return hls.Options{IsRecorded: true, Date: func(*mp4.Fragment) time.Time { return time.Now() }}
}

func (s *source) record(m *hls.Muxer, start time.Duration) {
	packager, err := mp4.NewProgramPackager(s.tracks)
	proxytest.Must(s.t, err)
	packager.StartAt(start)
	s.muxer, s.packager, s.last, s.recorded = m, packager, packager.Newest(), make(chan struct{})
	r, recorded := s.archive.Record(stream), s.recorded
	go func() {
		defer close(recorded)
		defer r.Close()
		if err := r.Follow(s.t.Context(), m); err != nil {
			s.t.Error(err)
		}
	}()
}

// play sends frames until the edge's time is the given one.
func (s *source) play(until float64) {
	for ; time.Now().Before(s.at(until)); s.now += frameInterval {
		s.sendAudio()
		data := binary.BigEndian.AppendUint64([]byte{0, 0, 0, 9, 0x41}, uint64(time.Now().UnixNano()))
		data = append(data, make([]byte, s.padding)...)
		binary.BigEndian.PutUint32(data, uint32(len(data)-4))
		time.Sleep(frameInterval + s.drift)
		s.write(&media.Frame{
			Data: data, PTS: s.now, DTS: s.now, Duration: frameInterval, Video: s.params,
			IsKey: s.now%s.gop == 0,
		})
		for f := s.last.After(); f != nil; f = f.After() {
			s.muxer.Add(f)
			s.last = f
		}
	}
}

func (s *source) write(f *media.Frame) {
	s.packager.WriteFrame(f)
	for _, write := range s.copies {
		write(f)
	}
}

func (s *source) sendAudio() {
	d := media.Time(1024, 48000)
	for ; s.audioEnd < s.now+frameInterval; s.audioEnd += d {
		for _, t := range s.tracks {
			if t.Kind == media.Audio {
				data := []byte("speech:" + t.Language)
				s.write(&media.Frame{
					Track: t.ID, Data: data, PTS: s.audioEnd, Duration: d, Audio: frames.AudioParamsOf(&t),
				})
			}
		}
	}
}

// send sends a frame of a sparse track, for that long from now.
func (s *source) send(track int, in, duration time.Duration, data []byte) {
	s.write(&media.Frame{Track: track, PTS: s.now + in, Duration: duration, Data: data})
}

func (s *source) disconnect() {
	s.muxer.Pause()
	s.muxer.Seal()
	<-s.recorded
}

package replay

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/cliptest"
	"weir/splitter/internal/format/hls"
	"weir/splitter/internal/format/manifest"
	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/format/mpegts"
	"weir/splitter/internal/format/mpegts/tsrtp"
	"weir/splitter/internal/format/muxtest"
	"weir/splitter/internal/live/livetest"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
	"weir/splitter/internal/timeshift"
	"weir/splitter/internal/vod/playout"
)

func TestMain(m *testing.M) { proxytest.Main(m) }

// A source is the fragments of a clip.
type source []*mp4.Fragment

func newSource(t *testing.T, c *cliptest.Clip) (all source) {
	p, err := muxtest.NewMP4(c, c.Media)
	proxytest.Must(t, err)
	f := p.Newest()
	p.Work(1 << 30)
	for f = f.After(); f != nil; f = f.After() {
		all = append(all, f)
	}
	return all
}

// embedded returns almost 8 s of H.264 and AAC, with 25 frames in each second and in each GOP.
func embedded(t *testing.T) source { return demux(t, livetest.Clip(t)) }

func demux(t *testing.T, ts []byte) source {
	var sink cliptest.DemuxSink
	proxytest.Must(t, mpegts.NewDemuxer(&sink).Demux(ts))
	return newSource(t, &sink.Clip)
}

// A fixture is an archive with the stream /tv, in which second 0 is zero.
type fixture struct {
	*testing.T
	archive   *timeshift.Archive
	recording *timeshift.Recording
	clips     *Clips
	zero      time.Time
	sequences map[string]int64
	run       int64
	inits     map[*mp4.TrackConfig]*mp4.InitSegment // another one would start a file
}

func newFixture(t *testing.T, age time.Duration) *fixture { return newFixtureIn(t, t.TempDir(), age) }

func newFixtureIn(t *testing.T, dir string, age time.Duration) *fixture {
	a, err := timeshift.New(timeshift.Config{
		Dir: dir, Budget: 4 << 30, Log: zap.NewNop(),
		Window: func(string) time.Duration { return 5 * time.Hour },
	})
	proxytest.Must(t, err)
	proxytest.Go(t, a.Run)
	r := a.Record("/tv")
	t.Cleanup(r.Close)
	now := time.Now()
	return &fixture{
		T: t, archive: a, recording: r, clips: NewClips(a, zap.NewNop()), sequences: map[string]int64{},
		zero: now.Add(now.Truncate(time.Second).Sub(now) - age), inits: map[*mp4.TrackConfig]*mp4.InitSegment{},
	}
}

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

func (f *fixture) write(rendition string, at float64, in timeshift.Input) {
	f.sequences[rendition]++
	in.Rendition, in.Sequence, in.Discontinuity = rendition, f.sequences[rendition], f.run
	in.Zero, in.Start, in.Format.TargetDuration = f.zero, seconds(at), 2*time.Second
	proxytest.Must(f, f.recording.Write(f.Context(), &in))
}

// record writes fragments from a second on, as segments of the given number of frames. A key is "v", or the language of
// a copy of the audio.
func (f *fixture) record(rendition string, at float64, from source, frames int, keys ...string) {
	head := from[0].Head
	for some := range slices.Chunk(from, frames) {
		in := timeshift.Input{IsKey: some[0].Key}
		var data [][]byte
		for _, x := range some {
			data, in.Duration = append(data, x.Bytes), in.Duration+x.Lasts
		}
		var runs []mp4.TrackRun
		for _, key := range keys {
			i, t := 0, media.Track{Kind: media.Video}
			if key != "v" {
				i, t = len(head.Configs())-1, media.Track{Kind: media.Audio, Language: key}
			}
			c := head.Configs()[i]
			f.inits[c] = cmp.Or(f.inits[c], head.Track(i))
			in.Format.Tracks = append(in.Format.Tracks, timeshift.Track{Track: t, Key: key, Init: f.inits[c]})
			runs = append(runs, head.SplitTracks(data...)[i])
		}
		in.Pack = func(offset time.Duration) (p timeshift.Packed) {
			for i, t := range in.Format.Tracks {
				ticks := codec.Ticks(offset+seconds(at)-from[0].Begins, t.Init.Configs()[0].ClockRate)
				start, length := runs[i].Span()
				p.Spans = append(p.Spans, manifest.Span{Start: start + ticks, Duration: length})
				p.Content = append(p.Content, runs[i].Fragment(1, ticks))
			}
			return p
		}
		f.write(rendition, at+(some[0].Begins-from[0].Begins).Seconds(), in)
	}
}

// recordTransport writes a segment of one second.
func (f *fixture) recordTransport(at float64, ts []byte) {
	f.write(timeshift.TransportRendition, at, timeshift.Input{
		Format: timeshift.Format{Tracks: []timeshift.Track{{Key: "ts"}}}, Duration: time.Second, IsKey: true,
		Pack: func(time.Duration) timeshift.Packed {
			return timeshift.Packed{Spans: []manifest.Span{{}}, Content: [][][]byte{{ts}}}
		},
	})
}

// request returns the request for a range in seconds. A duration of 0 leaves it open.
func (f *fixture) request(start, duration float64, isMP4 bool) Request {
	r := Request{Stream: "/tv", Range: timeshift.Range{Start: f.zero.Round(0).Add(seconds(start))}, IsMP4: isMP4}
	if duration > 0 {
		r.Range.End = r.Range.Start.Add(seconds(duration))
	}
	return r
}

func (f *fixture) download(req Request) (clip *Clip, file []byte) {
	f.Helper()
	proxytest.Must(f, f.clips.Serve(f.Context(), req, func(c *Clip) {
		clip, file = c, []byte(proxytest.ReadAll(f, c.NewReader(f.Context(), func(int) {})))
	}))
	if int64(len(file)) != clip.Size {
		f.Fatalf("%d bytes, want %d", len(file), clip.Size)
	}
	return clip, file
}

// checkTS checks that a stream starts with the PAT, the PMT and a keyframe, and that its counters are continuous. It
// returns how many PCRs are marked as discontinuous.
func checkTS(t *testing.T, ts []byte) (marks int) {
	t.Helper()
	if tsrtp.PID(ts) != 0 || ts[tsrtp.PacketSize+5] != 2 || ts[2*tsrtp.PacketSize+5]&0x40 == 0 {
		t.Error("it does not start with the PAT, the PMT and a keyframe")
	}
	counters := map[int]byte{}
	for p := range slices.Chunk(ts, tsrtp.PacketSize) {
		if last, ok := counters[tsrtp.PID(p)]; ok && p[3]&15 != (last+p[3]>>4&1)&15 {
			t.Fatalf("the counter of PID %d jumps from %d to %d", tsrtp.PID(p), last&15, p[3]&15)
		}
		counters[tsrtp.PID(p)] = p[3]
		delete(counters, tsrtp.NullPID)
		if _, ok := tsrtp.PCR(p); ok && tsrtp.IsDiscontinuous(p) {
			marks++
		}
	}
	return marks
}

func TestSelection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, s := newFixture(t, 5*time.Minute), embedded(t)
		f.record("video-1", 0, s[:50], 25, "v") // it fails early
		f.record("video-2", 0, s[:175], 50, "v")
		f.record(hls.AudioMember, 0, s[:175], 35, "de", "en")
		for language, tracks := range map[string]int{"": 3, "eng": 2, "fr": 3} {
			req := f.request(0, 7, false)
			req.Language = language
			clip, ts := f.download(req)
			var sink cliptest.DemuxSink
			proxytest.Must(t, mpegts.NewDemuxer(&sink).Demux(ts))
			if len(sink.Media) != tracks || (language == "fr") != (len(clip.Warnings) > 0) {
				t.Errorf("lang=%s: %d tracks, warnings %q", language, len(sink.Media), clip.Warnings)
			}
			var renditions []string
			for _, p := range clip.parts {
				renditions = append(renditions, p.rendition[len("video-"):])
			}
			if got := strings.Join(renditions, ""); got != "11222" {
				t.Errorf("renditions %s", got)
			}
		}
		_, ladder := f.download(f.request(0, 7, true))
		single := newFixture(t, 5*time.Minute)
		single.record("main", 0, s[:175], 25, "v", "de", "en")
		_, want := single.download(single.request(0, 7, true))
		if _, data, _ := bytes.Cut(ladder, []byte("mdat")); !bytes.Contains(want, append([]byte("mdat"), data[:8]...)) {
			t.Error("the ladder's audio has lost or repeated frames")
		}
	})
}

func TestOtherRenditionFillsShortHole(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, s := newFixture(t, 5*time.Minute), embedded(t)
		f.record("video-1", 0, s[:50], 25, "v")
		f.record("video-1", 5, s[125:175], 25, "v")
		f.record("video-2", 0, s[:175], 25, "v")
		clip, _ := f.download(f.request(0, 7, false))
		var renditions string
		for _, p := range clip.parts {
			renditions += p.rendition[len("video-"):]
		}
		if renditions != "1122211" {
			t.Errorf("renditions %s, want 1122211", renditions)
		}
	})
}

func TestLadderKeepsTheAudioAfterItsLastFrame(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, s := newFixture(t, 5*time.Second), embedded(t) // more audio may still follow
		f.record("video-1", 0, s[:55], 25, "v")
		f.record(hls.AudioMember, 0, s[:65], 35, "de")
		req := f.request(0, 2.6, true)
		req.IsExport = true
		_, file := f.download(req)
		run := s[0].Head.SplitTracks(s[58].Bytes, s[59].Bytes, s[60].Bytes)[1]
		late := s[0].Head.Track(1).Frames(slices.Concat(run.Fragment(1, 0)...))
		if !bytes.Contains(file, late[len(late)-1].Data) {
			t.Error("the audio ends with the video")
		}
	})
}

func TestLadderDoesNotWaitForAudioInAGap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, s, began := newFixture(t, 8*time.Second), embedded(t), time.Now()
		f.record("video-1", 0, s[:175], 25, "v")
		f.record(hls.AudioMember, 0, s[:25], 25, "de")
		f.run++
		f.record(hls.AudioMember, 5, s[125:175], 25, "de")
		f.download(f.request(0, 2, true))
		if waited := time.Since(began); waited > 0 {
			t.Errorf("the clip has waited for %v", waited)
		}
	})
}

func TestTransportRenditionIsPreferred(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, 5*time.Minute)
		f.record("main", 0, embedded(t)[:175], 25, "v", "de")
		_, second := f.download(f.request(1, 1, false))
		second = append(second, mpegts.Null[:]...)
		for _, at := range []float64{1, 2, 5, 6} {
			f.recordTransport(at, second)
		}
		_, ts := f.download(f.request(0, 7, false))
		if marks := checkTS(t, ts); marks != 1 || bytes.Count(ts, mpegts.Null[:3]) < 4 || len(ts) > 5*len(second) {
			t.Errorf("%d marks in %d bytes, from segments of %d", marks, len(ts), len(second))
		}
		if clip, _ := f.download(f.request(0, 7, true)); len(clip.Warnings) != 1 {
			t.Errorf("warnings of the MP4: %q", clip.Warnings)
		}
	})
}

func TestTransportIsNotFollowedByItsOwnEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, 5*time.Minute)
		f.record("main", 0.7, embedded(t)[:50], 25, "v", "de")
		_, second := f.download(f.request(0.7, 1, false))
		f.recordTransport(0, second)
		f.recordTransport(1, second)
		if _, ts := f.download(f.request(0, 2.7, false)); len(ts) != 2*len(second) {
			t.Errorf("%d bytes from two segments of %d", len(ts), len(second))
		}
	})
}

func TestRangesOfAClip(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, s := newFixture(t, 5*time.Minute), embedded(t)
		f.record("main", 0, s[:75], 25, "v", "de")
		f.record("main", 9, s[75:175], 25, "v", "de")
		for _, isMP4 := range []bool{true, false} {
			clip, file := f.download(f.request(0.5, 20, isMP4))
			if again, _ := f.download(f.request(0.5, 20, isMP4)); again != clip {
				t.Error("the clip is prepared again")
			}
			f.clips = NewClips(f.archive, zap.NewNop())
			if fresh, _ := f.download(f.request(0.5, 20, isMP4)); fresh.ETag != clip.ETag {
				t.Errorf("the ETag changes from %s to %s", clip.ETag, fresh.ETag)
			}
			reads, read := 0, clip.renderer.read
			clip.renderer.read = func(ctx context.Context, s *timeshift.Segment) (timeshift.Content, error) {
				reads++
				return read(ctx, s)
			}
			r, got := clip.NewReader(t.Context(), func(int) {}), make([]byte, 1000)
			for offset := len(file) - len(got); offset >= 0; offset -= len(file) / 9 {
				reads = 0
				r.Seek(int64(offset), io.SeekStart)
				if _, err := io.ReadFull(r, got); err != nil || !bytes.HasPrefix(file[offset:], got) || reads > 2 {
					t.Errorf("MP4 %v at %d: %d reads, error %v", isMP4, offset, reads, err)
				}
			}
		}
	})
}

func TestRecordingThatStartsWithinAGOP(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, 5*time.Minute)
		f.record("main", 0, embedded(t)[20:75], 5, "v")
		clip, ts := f.download(f.request(0, 20, false))
		checkTS(t, ts)
		if len(clip.parts) != 10 {
			t.Errorf("%d parts, want all but the first", len(clip.parts))
		}
	})
}

func TestClipFollowsTheRecordedRanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, s := newFixture(t, 5*time.Minute), embedded(t)
		f.record("main", 0, s[:50], 25, "v")
		f.download(f.request(0, 20, true))
		f.record("main", 9, s[51:101], 25, "v") // no segment starts with a keyframe, as with intra refresh
		if clip, _ := f.download(f.request(0, 20, true)); len(clip.parts) != 4 {
			t.Errorf("%d parts, want 4", len(clip.parts))
		}
	})
}

func TestMP4WithoutTheVideoIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, 5*time.Minute)
		f.record("main", 0, embedded(t)[:25], 25, "de")
		for _, at := range []float64{0, 9} { // with and without audio
			f.recordTransport(at, livetest.Clip(t))
			if err := f.clips.Serve(t.Context(), f.request(at, 1, true), func(*Clip) {}); !errors.Is(err, errNeedsTS) {
				t.Errorf("at %v s: %v", at, err)
			}
		}
	})
}

func TestMP4RefusesChangeOfSampleRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, other := newFixture(t, 5*time.Minute), embedded(t)
		other[0].Head.Configs()[1].SampleRate /= 2
		f.record("main", 0, embedded(t)[:25], 25, "v", "de")
		f.record("main", 9, other[:25], 25, "v", "de")
		if _, err := NewClip(t.Context(), f.archive, f.request(0, 20, true)); !errors.As(err, new(ChangeError)) {
			t.Errorf("got %v, want a ChangeError", err)
		}
	})
}

func TestFileNameIsSafe(t *testing.T) {
	for path, want := range map[string]string{
		"/live/show": "live-show", "/.a/b\\c\n": "a-b-c-", "/a/key=secret": "a-key=…", "/...": "stream",
		"/" + strings.Repeat("é", 200): strings.Repeat("é", 99),
	} {
		c := Clip{Start: time.Unix(0, 0), renderer: renderer{Request: Request{Stream: path}}}
		if got := c.FileName(); got != want+"-19700101-000000Z.ts" {
			t.Errorf("%q: %q", path, got)
		}
	}
}

func TestClipRefusals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, 5*time.Minute)
		f.record("main", 0, embedded(t)[:50], 25, "v", "de")
		want := func(req Request, reason proxy.Reason) {
			t.Helper()
			start := time.Now()
			err := f.clips.Serve(t.Context(), req, func(*Clip) {})
			if proxytest.ReasonOf(err) != reason || time.Since(start) > queueTimeout {
				t.Errorf("%v after %v, want %q", err, time.Since(start), reason)
			}
		}
		want(f.request(0, 0, true), proxy.BadRequest)
		want(f.request(-20000, 20001, true), proxy.BadRequest)
		want(f.request(0, 310, true), proxy.MediaNotReady)
		want(f.request(-20, 10, true), proxy.NotFound)
		want(f.request(20, 10, false), proxy.NotFound)

		f.clips.preparing.TryAcquire(maxPreparing)
		want(f.request(0, 1, true), proxy.Overloaded)
		f.clips.preparing.Release(maxPreparing)

		proxytest.Must(t, f.clips.Serve(t.Context(), f.request(0, 1, true), func(*Clip) {
			f.clips.memory += maxServedClips
			want(f.request(0, 2, true), proxy.Overloaded)
			want(f.request(0, 1, true), "") // it takes no more memory
			f.clips.memory -= maxServedClips
		}))
		want(f.request(0, 2, true), "")
		if len(f.clips.users) != 0 || f.clips.memory != 0 {
			t.Errorf("%d clips with %d bytes are in use", len(f.clips.users), f.clips.memory)
		}
	})
}

func TestStreamIsPacedAndFollowsTheWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, s := newFixture(t, 20*time.Second), embedded(t)
		f.record("main", 0, s[:175], 25, "v", "de")
		f.record("main", 13, s[:175], 25, "v", "de")
		proxytest.Go(t, func(ctx context.Context) {
			proxy.Sleep(ctx, 14*time.Second) // the source returns
			f.run++
			f.record("main", 32, s[:50], 25, "v", "de")
		})
		stream, err := Open(t.Context(), f.archive, f.request(2.5, 0, false))
		proxytest.Must(t, err)
		var ts []byte
		var first, sent time.Duration
		start := time.Now()
		proxytest.Must(t, stream.Play(t.Context(), func(b []byte) error {
			for p := range slices.Chunk(b, tsrtp.PacketSize) {
				if pcr, ok := tsrtp.PCR(p); ok {
					first = cmp.Or(first, pcr)
					sent = pcr - first
				}
			}
			ts = append(ts, b...)
			elapsed := time.Since(start)
			isPaced := elapsed > 0 && sent < 12*time.Second
			if lead := sent - elapsed - startBurst; lead > 2*writeInterval || isPaced && lead < 0 {
				t.Errorf("%v are sent after %v", sent, elapsed)
			}
			return nil
		}))
		if marks := checkTS(t, ts); marks != 2 || sent.Round(time.Second) != 14*time.Second {
			t.Errorf("%v with %d discontinuities", sent, marks)
		}
		if d := time.Since(start).Round(time.Second); d != 14*time.Second+outageTimeout {
			t.Errorf("it ends after %v", d)
		}
		_, err = Open(t.Context(), f.archive, f.request(1000, 0, false))
		if proxytest.ReasonOf(err) != proxy.NotFound {
			t.Errorf("from the future: %v", err)
		}
	})
}

func TestRTPQueueHoldsOneSegment(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, 5*time.Minute)
		f.record("main", 0, embedded(t)[:175], 25, "v")
		r, err := OpenRTP(t.Context(), f.archive, f.request(0, 7, false))
		proxytest.Must(t, err)
		_, _, err = r.Seek(t.Context(), 0)
		for n := 0; err == nil; n++ {
			_, err = r.Piece(t.Context(), n)
			if len(r.queue) > 25+15 { // and two pieces, with their B-frames
				t.Fatalf("%d frames are queued at piece %d", len(r.queue), n)
			}
		}
		if !errors.Is(err, playout.ErrEnd) || r.loaded < 6*time.Second {
			t.Errorf("it ends at %v with %v", r.loaded, err)
		}
	})
}

// A move can leave a segment of one frame. If its edge is missing, the next segment lacks its references.
func TestShortMissingSegmentIsABreak(t *testing.T) {
	last := &timeshift.Segment{Format: &timeshift.Format{}, Number: 1, Duration: time.Second}
	c := cursor{last: &part{Segment: last}}
	if c.continues("", &timeshift.Segment{Format: last.Format, Number: 3, Start: last.End().Add(minGap / 2)}) {
		t.Error("segment 3 continues segment 1")
	}
}

func TestPlaybackWaitsForTheNextRecorder(t *testing.T) {
	for _, hasOlderPart := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			f, s := newFixture(t, seconds(100)), embedded(t)
			if hasOlderPart {
				f.record("main", 0, s[:50], 25, "v")
			}
			last := &timeshift.Segment{Format: &timeshift.Format{}, Start: time.Now()} // of an edge that has left
			c := cursor{Request: f.request(0, 0, false), archive: f.archive, last: &part{Segment: last}}
			proxytest.Go(t, func(ctx context.Context) {
				proxy.Sleep(ctx, 8*time.Second)
				f.record("main", 106, s[:50], 25, "v")
			})
			proxytest.Must(t, c.visitNext(t.Context(), func(*part) error { return nil }))
		})
	}
}

package remux

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/proxytest"
	"weir/splitter/internal/format/flv"
	"weir/splitter/internal/format/hls"
	"weir/splitter/internal/format/hls/dash"
	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/live"
	"weir/splitter/internal/live/livetest"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
	"weir/splitter/internal/media/ffmpeg"
	"weir/splitter/internal/media/flow"
	"weir/splitter/internal/output/segmentaudio"
)

// feedWith returns a feed with the given tracks, and the number of processes that it has started.
func feedWith(t *testing.T, limit int, tracks ...media.Track) (*live.Feed, *proxytest.Camera, *atomic.Int32) {
	desc, err := media.Describe(tracks, func(i int) int { return 96 + i })
	proxytest.Must(t, err)
	var starts atomic.Int32
	program := func(ctx context.Context, j ffmpeg.Job) error {
		starts.Add(1)
		j.Input(ctx, io.Discard)
		return ctx.Err()
	}
	f, camera := livetest.CameraFeed(t, livetest.NewRegistry(t, live.RegistryConfig{
		Converters: ffmpeg.NewPool(program, limit, nil), Linger: time.Hour,
		Pull: func(ctx context.Context, f *live.Feed) error {
			f.Attach(desc)
			f.MarkUp(live.Origin{})
			<-ctx.Done()
			return nil
		},
	}, livetest.NoBatch), time.Now())
	return f, camera, &starts
}

func TestAudioChoiceDerivesOnlyWhatIsNeeded(t *testing.T) {
	in := func(language string, c media.Codec) media.Track {
		track := media.AudioTrack(c, 48000, 2)
		track.Language = language
		return track
	}
	tracks := []media.Track{
		media.VideoTrack(media.H264), in("de", media.MPEGAudio), in("de", media.AC3), in("en", media.Opus),
	}
	f := func(limit int, query, want string) {
		t.Helper()
		feed, _, _ := feedWith(t, limit, tracks...)
		id, _ := MP4.ChooseAudio(feed, query)
		carried := MP4.Carried(feed, media.WithAudio(media.Tracks(feed.SDP.Media), id))
		if got := media.Keys(carried)[1]; got != want {
			t.Errorf("%q with a limit of %d: %s, want %s", query, limit, got, want)
		}
	}
	f(1, "", "audio-de-aac")
	f(1, "lang=audio-de", "audio-de-aac")
	f(1, "lang=en", "audio-en")
	f(1, "lang=en&audio=aac", "audio-en-aac")
	f(1, "audio=original", "audio-en")
	f(0, "", "audio-en")
}

func TestFLVPlayerGetsAAC(t *testing.T) {
	f := func(limit int, source media.Codec, query string, lacks []media.Codec, want media.Codec) {
		t.Helper()
		feed, _, _ := feedWith(t, limit, media.VideoTrack(media.H264), media.AudioTrack(source, 48000, 2))
		o, _ := FLVForPlayer(feed, query, lacks)
		carried := FLV.Carried(feed, media.WithAudio(media.Tracks(feed.SDP.Media), o.audio))
		if got := carried[1].Codec; got != want {
			t.Errorf("%s with %q, a limit of %d and no %v: %s, want %s", source, query, limit, lacks, got, want)
		}
	}
	all := flv.EnhancedAudio()
	f(1, media.Opus, "", all, media.AAC)
	f(1, media.AC3, "lang=en", all, media.AAC)
	f(1, media.EAC3, "", all, media.AAC)
	f(1, media.MPEGAudio, "", all, media.MPEGAudio)
	f(1, media.Opus, "audio=original", all, media.Opus)
	f(1, media.Opus, "", []media.Codec{media.AC3}, media.Opus)
	f(1, media.Opus, "audio=aac", nil, media.AAC)
	f(0, media.Opus, "", all, media.Opus)
}

func sendAudio(c *proxytest.Camera, n int, interval time.Duration, ticks uint32, payload []byte) {
	for range n {
		c.TS[0] += ticks
		c.Send(0, time.Now(), true, payload...)
		<-time.After(interval)
	}
}

func packageHLS(t *testing.T, f *live.Feed, send func()) *hls.Muxer {
	member := ElementaryStage(f).Join(MP4.Of(f))
	t.Cleanup(member.Leave)
	packager, err := NewProgramPackager(f, member.Stage.Tracks())
	proxytest.Must(t, err)
	muxer, first := hls.New(hls.Options{}), packager.Newest()
	t.Cleanup(member.Attach(packager, (*flow.Flow).NewHistoryReader))
	send()
	synctest.Wait()
	for fragment := first.After(); fragment != nil; fragment = fragment.After() {
		muxer.Add(fragment)
	}
	return muxer
}

func TestInheritedSegmentsAreConvertedOnRequest(t *testing.T) {
	f := func(output, want []byte, tracks ...media.Track) {
		synctest.Test(t, func(t *testing.T) {
			feed, camera, _ := feedWith(t, 1, tracks...)
			var wire, input bytes.Buffer
			old := packageHLS(t, feed, func() { sendAudio(camera, 350, 20*time.Millisecond, 960, []byte("\xf8tone")) })
			old.Seal()
			old.WriteTo(&wire)
			m, err := hls.Read(&wire, hls.Options{})
			proxytest.Must(t, err)
			program := func(ctx context.Context, j ffmpeg.Job) error {
				j.Input(ctx, &input)
				_, err := j.Output.Write(bytes.Repeat(output, 400))
				return err
			}
			m.EachDerived(segmentaudio.New(ffmpeg.NewPool(program, 1, nil), feed.Log).Inherit(feed.Path))
			all, _, err := m.Segments(t.Context())
			if err != nil || input.Len() > 0 {
				t.Fatalf("%v; %d bytes converted without a request", err, input.Len())
			}
			run := all[0].ProgramTracks()[all[0].Program.Track("audio-aac")]
			proxytest.Must(t, run.Await(t.Context()))
			n, _ := run.Size()
			if n == 0 || !bytes.HasSuffix(bytes.Join(run.Fragment(0, 0), nil), bytes.Repeat(want, n)) {
				t.Errorf("%d tracks: not all %d frames are %q", len(tracks), n, want)
			}
			if !bytes.Contains(input.Bytes(), []byte("tone")) {
				t.Errorf("%d tracks: ffmpeg has not got the original", len(tracks))
			}
		})
	}
	adts, _ := codec.ADTSOf([]byte{0x11, 0x90})
	aac, opus, german := []byte("converted"), media.OpusTrack(nil), media.OpusTrack(nil)
	german.Language = "de"
	f(adts.AppendFrame(nil, aac), aac, opus)
	f(adts.AppendFrame(nil, aac), aac, opus, german)
	f(nil, mp4.SilentStereo, opus)
}

// The old packager may have served its own conversion of a file, so a CDN must not keep that of its successor.
func TestReconvertedAudioIsNotCached(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		feed, camera, _ := feedWith(t, 1, media.OpusTrack(nil))
		old := packageHLS(t, feed, func() { sendAudio(camera, 350, 20*time.Millisecond, 960, []byte("\xf8tone")) })
		var wire bytes.Buffer
		old.Checkpoint(nil).WriteTo(&wire)
		m, err := hls.ReadCopy(&wire, hls.Options{}, nil)
		proxytest.Must(t, err)
		adts, _ := codec.ADTSOf([]byte{0x11, 0x90})
		program := func(_ context.Context, j ffmpeg.Job) error {
			_, err := j.Output.Write(bytes.Repeat(adts.AppendFrame(nil, []byte("converted")), 400))
			return err
		}
		m.EachDerived(segmentaudio.New(ffmpeg.NewPool(program, 1, nil), feed.Log).Inherit(feed.Path))

		f := func(playlist string, isConverted bool) {
			t.Helper()
			a, err := m.Get(t.Context(), playlist, nil)
			proxytest.Must(t, err)
			text, _, _ := strings.Cut(string(a.Pieces[0]), "#EXT-X-PRELOAD-HINT")
			names := regexp.MustCompile(`weir_[\w-]+\.m4s`).FindAllString(text, -1)
			if len(names) == 0 || !strings.Contains(names[len(names)-1], "_part") {
				t.Fatalf("no open segment:\n%s", text)
			}
			for _, name := range names {
				a, err := m.Get(t.Context(), name, nil)
				proxytest.Must(t, err)
				hasConversion := bytes.Contains(bytes.Join(a.Pieces, nil), []byte("converted"))
				if hasConversion != isConverted || (a.Keeps == 0) != isConverted {
					t.Errorf("%s: converted: %v, and kept for %v", name, hasConversion, a.Keeps)
				}
			}
		}
		f("weir_low_audio-aac.m3u8", true)
		f(hls.LowLatencyPlaylist, false)

		all, _, err := m.Segments(t.Context())
		proxytest.Must(t, err)
		at, _ := all[0].ProgramTracks()[all[0].Program.Track("audio-aac")].Span()
		at += codec.Ticks(time.Duration(all[0].Zero.UnixNano()), media.DerivedSampleRate)
		a, err := dash.New(m, "").Get(t.Context(), fmt.Sprintf("%s%s_audio-aac_seg_%d.m4s", dash.Prefix, m.ID(), at))
		proxytest.Must(t, err)
		if !bytes.Contains(bytes.Join(a.Pieces, nil), []byte("converted")) || a.Keeps != 0 {
			t.Errorf("the DASH segment is not converted, or is kept for %v", a.Keeps)
		}
	})
}

func TestPlayableAudioKeepsItsPlaylist(t *testing.T) {
	index := func(limit int, name string) (text string) {
		synctest.Test(t, func(t *testing.T) {
			f, camera, starts := feedWith(t, limit, media.OpusTrack(nil))
			muxer := packageHLS(t, f, func() { sendAudio(camera, 350, 20*time.Millisecond, 960, []byte{0xf8, 1}) })
			a, err := muxer.Index(t.Context(), name)
			proxytest.Must(t, err)
			text = string(a.Pieces[0])
			if synctest.Wait(); starts.Load() > 0 {
				t.Error("a playlist has started a process")
			}
		})
		return text
	}
	if on, off := index(1, hls.StandardPlaylist), index(0, hls.StandardPlaylist); on != off {
		t.Errorf("with conversion:\n%s\nwithout:\n%s", on, off)
	}
	if text := index(1, hls.AACPrefix+hls.StandardPlaylist); !strings.Contains(text, `CODECS="mp4a.40.2"`) {
		t.Errorf("no AAC on request:\n%s", text)
	}
}

func TestNewAudioFormatGetsNewProcess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, camera, starts := feedWith(t, 1, media.AudioTrack(media.MPEGAudio, 0, 0))
		out, _ := FLV.In(f, "audio=aac")
		packager, err := out.Acquire()
		proxytest.Must(t, err)
		defer out.Release(packager)
		for _, mode := range []byte{0x00, 0xc0} { // stereo, mono
			payload := append([]byte{0, 0, 0, 0, 0xff, 0xfd, 0x44, mode}, bytes.Repeat([]byte{1}, 188)...)
			sendAudio(camera, 50, 24*time.Millisecond, 2160, payload)
		}
		if n := starts.Load(); n != 2 {
			t.Errorf("%d processes for two formats", n)
		}
	})
}

// Without video, as in a radio or a ladder's audio, the original sets the pace of the segments.
func TestSegmentsNeverWaitForConversion(t *testing.T) {
	f := func(track media.Track, ticks uint32, payload []byte, want ...string) {
		synctest.Test(t, func(t *testing.T) {
			feed, camera, starts := feedWith(t, 1, track)
			muxer := packageHLS(t, feed, func() { sendAudio(camera, 250, 32*time.Millisecond, ticks, payload) })
			a, err := muxer.Index(t.Context(), hls.StandardPlaylist)
			proxytest.Must(t, err)
			var got []string
			for _, m := range regexp.MustCompile(`CODECS="(.*?)"`).FindAllSubmatch(a.Pieces[0], -1) {
				got = append(got, string(m[1]))
			}
			if !slices.Equal(got, want) || starts.Load() > 0 {
				t.Errorf("%s: %d processes for\n%s", track.Codec, starts.Load(), a.Pieces[0])
			}
		})
	}
	f(media.AudioTrack("G722", 8000, 1), 256, make([]byte, 256), "mp4a.40.2")
	f(media.AudioTrack("G726-32", 8000, 1), 256, make([]byte, 128), "mp4a.40.2")
	f(media.AudioTrack("L16", 8000, 1), 256, make([]byte, 512), "mp4a.40.2")
	f(media.AudioTrack(media.AC3, 48000, 2), 1536, []byte{0, 1, 0x0b, 0x77, 7: 0x40, 0x40, 129: 0}, "mp4a.40.2", "ac-3")
}

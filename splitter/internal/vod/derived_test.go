package vod

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"weir/proxy/proxytest"
	"weir/splitter/internal/media/codec"
	"weir/splitter/internal/media/ffmpeg"
	"weir/splitter/internal/output/segmentaudio"
)

func filmWithAC3(t *testing.T, pool *ffmpeg.Pool) viewer {
	l := libraryOver(t, testMedia(t), zap.NewNop())
	l.Converter = segmentaudio.New(pool, zap.NewNop())
	return viewer{t, l, "/vod/h265_ac3.mp4"}
}

func TestDerivedAudio(t *testing.T) {
	runs := 0
	v := filmWithAC3(t, ffmpeg.NewPool(func(_ context.Context, j ffmpeg.Job) error {
		runs++
		config, _ := codec.ADTSOf([]byte{0x11, 0x90})
		_, err := j.Output.Write(bytes.Repeat(config.AppendFrame(nil, []byte("derived")), 1000))
		return err
	}, 1, nil))
	v.expect("index.m3u8", `GROUP-ID="aac".*DEFAULT=YES.*film_0_audio-aac.m3u8`, `GROUP-ID="ac-3"`)
	v.expect("manifest.mpd", `codecs="mp4a.40.2"`, `codecs="ac-3"`)
	index := v.expect("ts.m3u8", `GROUP-ID="ac-3".*film_0_audio.ts.m3u8`, `mp4a.40.2".*AUDIO="aac"`)
	v.expect(uriLine.FindString(v.get(uriLine.FindString(index))), "derived")
	v.expect("ts.m3u8?audio=original", `ac-3".*\nfilm_0.ts.m3u8\n$`)
	v.expect("", `data-file="index.m3u8"`)
	lines := strings.Fields(v.get("film_0_audio-aac.ts.m3u8"))
	v.expect(lines[len(lines)-2], "derived")
	if all, _ := v.samples("film_0_audio-aac.m3u8"); string(all[0].Data) != "derived" || runs != 1 {
		t.Errorf("got %q from %d processes", all[0].Data, runs)
	}

	off := filmWithAC3(t, nil)
	for _, name := range mediaURI.FindAllString(off.get("film_0.m3u8"), -1) {
		if v.get(name) != off.get(name) {
			t.Errorf("%s has changed", name)
		}
	}
	v.dir, off.dir = "/vod/progressive.mp4", "/vod/progressive.mp4"
	if got := v.get("index.m3u8"); got != off.get("index.m3u8") {
		t.Errorf("a file with AAC has\n%s", got)
	}
}

func TestUnavailableConversion(t *testing.T) {
	crash := func(context.Context, ffmpeg.Job) error { return errors.New("no decoder") }
	hang := func(ctx context.Context, _ ffmpeg.Job) error { <-ctx.Done(); return ctx.Err() }
	f := func(program ffmpeg.Program, want error, cause string) {
		synctest.Test(t, func(t *testing.T) {
			playlist := filmWithAC3(t, ffmpeg.NewPool(crash, 1, nil)).get("film_0_audio-aac.m3u8")
			segment := mediaURI.FindAllString(playlist, 2)[1]
			pool := ffmpeg.NewPool(program, 1, nil)
			if errors.Is(want, ffmpeg.ErrLimit) {
				_, _, err := pool.Reserve(t.Context())
				proxytest.Must(t, err)
			}
			v := filmWithAC3(t, pool)
			if status, body := httpGet(t.Context(), v.library, v.dir+"/"+segment); status != 503 {
				t.Errorf("%v: got %d %s", want, status, body)
			}
			if got := v.get("index.m3u8"); got != filmWithAC3(t, nil).get("index.m3u8") {
				t.Errorf("%v: got\n%s", want, got)
			}
			v.expect("", want.Error())
			if all := v.library.Converter.Alerts(); len(all) != 1 || all[0].Error != want.Error()+cause {
				t.Errorf("%v: the alerts are %v", want, all)
			}
			if errors.Is(want, ffmpeg.ErrFailed) {
				<-time.After(ffmpeg.FailureTTL)
				v.expect("index.m3u8", "audio-aac")
			}
		})
	}
	f(nil, ffmpeg.ErrMissing, "")
	f(crash, ffmpeg.ErrLimit, "")
	f(crash, ffmpeg.ErrFailed, ": no decoder")
	f(hang, ffmpeg.ErrFailed, ": context deadline exceeded")
}

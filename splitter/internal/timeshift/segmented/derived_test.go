package segmented

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"

	"weir/splitter/internal/ffmpeg"
	"weir/splitter/internal/format/codec"
	"weir/splitter/internal/format/media"
	"weir/splitter/internal/segmentaudio"
)

func TestDerivedAudio(t *testing.T) {
	simulate(t, time.Hour, func(t *testing.T, e *edge) {
		runs := 0
		e.converter = segmentaudio.New(ffmpeg.NewPool(func(_ context.Context, j ffmpeg.Job) error {
			runs++
			config, _ := codec.ADTSOf([]byte{0x11, 0x90})
			_, err := j.Output.Write(bytes.Repeat(config.AppendFrame(nil, []byte("derived")), 1000))
			return err
		}, 1, nil), zap.NewNop())
		s := e.connect(small, media.OpusTrack(nil))
		s.play(9)
		s.disconnect()
		if got := e.index(View{Audio: &segmentaudio.Offer{}}); got != e.index(View{}) {
			t.Errorf("Opus is converted without a request:\n%s", got)
		}
		v := View{Audio: &segmentaudio.Offer{IsAACOnly: true}}
		playlist := e.get(find(t, e.index(v), `GROUP-ID="aac".*URI="(.*)"`))
		find(t, e.get(find(t, playlist, `MAP:URI="(.*)"`)), "mp4a")
		template := find(t, e.mpd(v), `media="([^"]*-aac_[^"]*)"`)
		init := segmentaudio.Describe(media.Derive(&media.Track{}, media.AAC)).Init
		var end int64
		for i, name := range files(playlist) {
			segment := e.get(name)
			start, duration := init.SplitTracks([]byte(segment))[0].Span()
			if i > 0 && start != end || !strings.HasSuffix(segment, "derived") {
				t.Errorf("%s starts at %d, after %d, or is not converted", name, start, end)
			}
			if e.get(strings.Replace(template, "$Time$", fmt.Sprint(start), 1)) != segment || runs > i+1 {
				t.Errorf("%s differs in DASH, after %d processes", name, runs)
			}
			end = start + duration
		}
	})
}

package segmented

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	iso "github.com/Eyevinn/mp4ff/mp4"
	"go.uber.org/zap"

	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
	"weir/splitter/internal/media/ffmpeg"
	"weir/splitter/internal/output/segmentaudio"
)

func writeDerived(j ffmpeg.Job) error {
	config, _ := codec.ADTSOf([]byte{0x11, 0x90})
	_, err := j.Output.Write(bytes.Repeat(config.AppendFrame(nil, []byte("derived")), 1000))
	return err
}

func TestDerivedAudio(t *testing.T) {
	simulate(t, time.Hour, func(t *testing.T, e *edge) {
		runs := 0
		e.converter = segmentaudio.New(ffmpeg.NewPool(func(_ context.Context, j ffmpeg.Job) error {
			runs++
			return writeDerived(j)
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

func TestDerivedAudioOfADriftingSourceIsGapless(t *testing.T) {
	for _, drift := range []time.Duration{-frameInterval / 200, frameInterval / 200} {
		t.Run(drift.String(), func(t *testing.T) {
			simulate(t, time.Hour, func(t *testing.T, e *edge) { checkDriftingSource(t, e, drift) })
		})
	}
}

func checkDriftingSource(t *testing.T, e *edge, drift time.Duration) {
	var input *iso.File
	e.converter = segmentaudio.New(ffmpeg.NewPool(func(ctx context.Context, j ffmpeg.Job) (err error) {
		var b bytes.Buffer
		j.Input(ctx, &b)
		input, err = iso.DecodeFile(&b)
		return errors.Join(err, writeDerived(j))
	}, 1, nil), zap.NewNop())
	s := e.connect(small, media.OpusTrack(nil))
	s.drift = drift
	s.play(30)
	s.disconnect()
	index := e.index(View{Audio: &segmentaudio.Offer{IsAACOnly: true}})
	init := segmentaudio.Describe(media.Derive(&media.Track{}, media.AAC)).Init
	var end, slew int64
	for i, name := range files(e.get(find(t, index, `GROUP-ID="aac".*URI="(.*)"`))) {
		start, duration := init.SplitTracks([]byte(e.get(name)))[0].Span()
		const primers = 2
		for _, frame := range input.Segments[0].Fragments[0].Moof.Traf.Trun.Samples[primers:] {
			if frame.Dur != 1024 {
				t.Errorf("%s is made of a frame that lasts %d ticks", name, frame.Dur)
			}
		}
		if i > 0 {
			slew += start - end
		}
		if step := media.Time(start-end, media.DerivedSampleRate); i > 0 && step.Abs() > 3*time.Millisecond {
			t.Errorf("%s follows a step of %v", name, step)
		}
		end = start + duration
	}
	if max(slew, -slew) < 1024 {
		t.Errorf("the audio has followed the clock by %d ticks, want more than a frame", slew)
	}
}

package mp4

import (
	"fmt"
	"time"

	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
)

// videoTrack is the state of the packager's video track.
type videoTrack struct {
	media.Track
	params        *media.VideoParams // those in the init segment; nil before the first frame
	frameDuration time.Duration      // of the last frame
}

// updateInit builds a new init segment from changed parameter sets.
func (p *Packager) updateInit(params *media.VideoParams) {
	p.video.params = params
	configs := []*TrackConfig{videoConfig(params, p.video.ClockRate)}
	configs[0].BitRate = p.video.BitRate
	if p.audio != nil {
		if p.audio.isOutdated() {
			p.audio.aac()
		}
		configs = append(configs, new(p.audio.TrackConfig))
	}
	p.init = InitSegmentOf(configs...)
	if p.omitted != nil { // the player page explains with it why there is no audio
		p.init.Type += fmt.Sprintf("; unheard=%q", audioName(p.omitted.Codec))
	}
}

func audioName(c media.Codec) string {
	if c == media.MPEGAudio {
		return "MPEG audio"
	}
	return codec.Name(string(c))
}

// writeVideo publishes a video frame and the pending audio as one fragment.
func (p *Packager) writeVideo(f *media.Frame) {
	v, a := p.video, p.audio
	canUpdateAudio := f.IsKey && a != nil && a.isOutdated()
	if !f.Video.Equal(v.params) || canUpdateAudio {
		p.updateInit(f.Video)
	}
	v.frameDuration = f.Duration
	dts, ticks := v.Ticks(f.DTS), v.Ticks(f.Duration)
	runs := []sampleRun{{1, dts, []sample{{f.Data, int(ticks), int(v.Ticks(f.PTS) - dts), f.IsKey, nil}}}}
	out := &Fragment{Key: f.IsKey, IntraRefresh: f.IsIntraRefresh, Away: f.IsAfterGap, isLast: f.IsLast}
	if a != nil {
		a.arrived = a.arrived || f.IsAfterGap // silence would displace audio that resumes a little later
		a.fillIfSilent(codec.Rescale(dts+ticks, v.ClockRate, a.track.ClockRate), p.maxSilence())
		switch {
		case !a.resumeWith(f):
		case p.program.listsMuxedAudio() && !f.IsLast:
			runs = a.pace(runs, 2, f.DTS+f.Duration)
		default:
			runs = a.drain(runs, 2)
		}
		out.nextAudio = a.next(a.track.Ticks(f.DTS), p.maxSilence())
	}
	p.publish(runs, out)
}

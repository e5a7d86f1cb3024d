package mp4

import (
	"time"

	"weir/splitter/internal/media"
)

const (
	// absenceTimeout is how long an audio track may have no frames before it is no longer offered to new viewers.
	absenceTimeout = 10 * time.Second
	// maxAlternateGap is the longest gap in such a track that is filled with silence.
	maxAlternateGap = 3 * time.Second
)

// An alternateAudio is an audio track that is not in the fragments' bytes.
type alternateAudio struct {
	audioTrack
	entry    ProgramTrack // Init is nil until the format is known
	index    int          // in the program; -1 until then
	isPacked bool         // MPEG audio gets InitSegment.Layer

	isStarted bool
	lastFrame time.Duration // its PTS
}

// newAlternateFormat is newAudioFormat for players that choose among codecs, and for the originals of derived tracks.
func newAlternateFormat(t *media.Track) *audioFormat {
	if raw := media.RawAudioOf(t); raw != nil {
		return newPlainFormat(t).raw(raw)
	}
	if t.Codec == media.AC3 || t.Codec == media.EAC3 {
		return newPlainFormat(t)
	}
	return newAudioFormat(t)
}

func newAlternateAudio(t ProgramTrack, hasVideo bool) *alternateAudio {
	a := &alternateAudio{entry: t, index: -1, isPacked: !hasVideo}
	a.audioFormat = newAlternateFormat(&t.Track)
	if a.CodecString != "" && !a.params.IsPlaceholder {
		a.describe(a.TrackConfig)
	}
	return a
}

func (a *alternateAudio) describe(c TrackConfig) { a.entry.Init = InitSegmentOf(&c) }

// describeFrame derives the init segment from the first frame.
func (a *alternateAudio) describeFrame(frame []byte) {
	if a.isDescribedByFrames() {
		a.entry.Init = a.initOf(frame, a.isPacked)
	} else {
		a.describe(a.aac().TrackConfig)
	}
}

// begin starts the track at a time, unless it has started.
func (a *alternateAudio) begin(pts time.Duration) {
	if !a.isStarted {
		a.isStarted, a.lastFrame = true, pts
		a.start(pts)
	}
}

func (a *alternateAudio) write(f *media.Frame) {
	a.params = f.Audio
	if f.Promise != nil {
		a.entry.promiser = f.Promise.Promiser
	}
	if a.entry.Init == nil || a.index < 0 && a.isOutdated() {
		a.describeFrame(f.Data)
	}
	if a.entry.Init == nil || !a.followInBand() {
		return
	}
	a.begin(f.PTS)
	a.arrived, a.lastFrame = true, f.PTS
	a.place(f, a.track.Ticks(maxAlternateGap))
	if a.size > maxPendingAudio {
		a.reset()
	}
}

// update prepares the entry for a fragment that starts at the given time, and reports whether its init segment changes.
func (a *alternateAudio) update(start time.Duration, isKey bool) (hasNewInit bool) {
	if a.entry.Init == nil {
		return false
	}
	a.begin(start)
	a.entry.IsAbsent = start-a.lastFrame > absenceTimeout
	if hasNewInit = isKey && a.isOutdated(); hasNewInit {
		a.describeFrame(nil)
	}
	return hasNewInit
}

// JoinAlternate returns the audio that consecutive fragments have of a track of their Program, apart from their bytes.
func JoinAlternate(fragments []*Fragment, track int) (joined TrackRun) {
	for _, f := range fragments {
		for i := range f.alternates {
			if run := &f.alternates[i]; run.track == track {
				if joined.samples == nil {
					joined.samples = make([]sample, 0, 2*len(fragments))
				}
				joined.extend(run)
			}
		}
	}
	return joined
}

package index

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"hash/fnv"
	"slices"
	"time"

	box "github.com/Eyevinn/mp4ff/mp4"

	"weir/splitter/internal/format/bmff"
	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
)

// A Builder is an Asset that a container's package is filling in. Its fields and methods are apart from those of Asset,
// because package film exports that type.
type Builder struct {
	*Asset
	Plan         *Plan  // that the segments should follow, or nil
	TextRevision string // the Revision of the subtitles that are added

	// Finish copies these to the fields of the same names in Asset.
	Tracks        []Track
	Reader        SegmentReader
	EventCodecs   []media.Codec
	Events        EventReader
	Keyframes     []time.Duration
	IsProgressive bool
}

// NewBuilder returns the builder of an empty asset.
func NewBuilder() *Builder { return &Builder{Asset: &Asset{Variants: 1}} }

// Finish validates the asset, and completes its description from the first samples.
func (a *Builder) Finish(s *Source) (*Asset, error) {
	a.Asset.tracks, a.Asset.reader = a.Tracks, a.Reader
	a.Asset.eventCodecs, a.Asset.events = a.EventCodecs, a.Events
	a.Asset.keyframes, a.Asset.isProgressive = a.Keyframes, a.IsProgressive
	err := a.validate()
	if err == nil && a.Tracks[0].bareEntry != nil {
		err = a.completeEntry(s.Ctx, s.File)
	}
	if err == nil && s.HasCaptionSEI {
		err = a.findCaptions(s.Ctx, s.File)
	}
	if err != nil {
		return nil, err
	}
	a.Plays = a.Plays && a.playableTracks() != nil
	a.Video = bmff.VideoFormatOf(a.Head.Bytes)
	a.Rate = a.Video.FrameRate(a.Rate)
	if a.Tracks[len(a.Tracks)-1].IsRevised {
		a.ReviseVersion()
	}
	if a.Tracks[len(a.Tracks)-1].IsReselected {
		a.Version = VersionHash(0, []byte(a.Version+"audio"))
	}
	if a.Plan != nil {
		a.Version = VersionHash(0, []byte(a.Version+a.Plan.ID))
	}
	return a.Asset, nil
}

// ReviseVersion changes the version of an asset whose segments do not simply follow the file's tables. Caches may hold
// segments of it from releases that ignored the difference.
func (a *Builder) ReviseVersion() { a.Version = VersionHash(0, []byte(a.Version)) }

// VersionHash computes Asset.Version from the file's size and its index. parts also holds any other input that affects
// the segments, so that different segments never share a version in a cache.
func VersionHash(size int64, parts ...[]byte) string {
	h := fnv.New64a()
	for _, b := range parts {
		h.Write(b) //nolint:errcheck // never fails
	}
	h.Write(binary.BigEndian.AppendUint64(nil, uint64(size))) //nolint:errcheck // never fails
	return hex.EncodeToString(h.Sum(nil))
}

// SetInitSegment sets Head from the tracks.
func (a *Builder) SetInitSegment() {
	var all []*mp4.TrackConfig
	for _, t := range a.Tracks {
		all = append(all, new(t.TrackConfig))
	}
	a.Head = mp4.InitSegmentOf(all...)
}

// completeEntry copies the first keyframe's parameter sets into a video sample entry that has none.
func (a *Builder) completeEntry(ctx context.Context, f File) error {
	t := &a.Tracks[0]
	var sets [][]byte // up to the first keyframe that has them
	isDone := false
	collect := sampleFunc(func(data []byte, isKey bool) {
		if isDone {
			return
		}
		for nal := range codec.NALUnits(data) {
			sets = t.Codec.RTP().UpdateParameterSets(sets, nal)
		}
		isDone = isKey && len(sets) >= 2
	})
	if err := a.readLimited(ctx, f, 0, []int{0}, collect); err != nil {
		return err
	}
	config, err := bmff.NewConfigBox(t.Codec.RTP(), sets)
	if err != nil {
		return ErrBadParameterSets
	}
	x := t.bareEntry
	a.Plays = a.Plays && (x.AvcC != nil || x.HvcC != nil)
	x.Children = slices.DeleteFunc(x.Children, func(child box.Box) bool { return child.Type() == config.Type() })
	x.AddChild(config)
	if !t.Describe(x) {
		return ErrBadParameterSets
	}
	a.SetInitSegment()
	return nil
}

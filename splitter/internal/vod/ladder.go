package vod

import (
	"context"
	"slices"
	"time"

	"weir/splitter/internal/vod/asset/index"
)

// A ladder has what the variants of an entry share. It is immutable. It stays in use while variants are missing, so
// that a failing origin does not rename the segments of the others.
type ladder struct {
	versions map[int]string // of the variants without the plan, by number
	plan     *index.Plan    // nil if no variant needs one
	longest  time.Duration  // of the segments of all variants
}

const ladderCacheSize = 16 << 20

// ladderOf returns the ladder of an entry, which includes the given variants. Unless those are all that can be opened,
// it may open the others.
func (l *Library) ladderOf(ctx context.Context, e *catalogEntry, known []variant, isAll bool) (*ladder, error) {
	if len(e.urls) == 1 && known[0].Variants == 1 {
		return &ladder{longest: known[0].MaxSegmentDuration()}, nil
	}
	load := func(ctx context.Context) (*ladder, int64, error) {
		if isAll {
			return l.newLadder(ctx, e, known)
		}
		all, _, err := l.openVariants(ctx, e)
		if err != nil {
			return nil, 0, err
		}
		return l.newLadder(ctx, e, all)
	}
	x, err := l.ladders.Get(ctx, e.path, load)
	if err != nil || !slices.ContainsFunc(known, func(v variant) bool { return x.versions[v.number] != v.Version }) {
		return x, err
	}
	l.ladders.RemoveIf(e.path, x)
	return l.ladders.Get(ctx, e.path, load)
}

// newLadder plans a ladder, and returns its size.
func (l *Library) newLadder(ctx context.Context, e *catalogEntry, all []variant) (*ladder, int64, error) {
	x := &ladder{versions: map[int]string{}, plan: index.CommonPlan(videoAssets(all))}
	for _, v := range all {
		o, err := l.openPlanned(ctx, e, v.number, x)
		if err != nil {
			return nil, 0, err
		}
		x.versions[v.number], x.longest = v.Version, max(x.longest, o.asset.MaxSegmentDuration())
	}
	return x, int64(1024 + 8*len(all[0].Segments)), nil
}

func videoAssets(variants []variant) (all []*index.Asset) {
	for _, v := range variants {
		if v.Head.HasVideo() {
			all = append(all, v.Asset)
		}
	}
	return all
}

// openPlanned opens a variant with the segments of a ladder.
func (l *Library) openPlanned(ctx context.Context, e *catalogEntry, number int, x *ladder) (*parsedAsset, error) {
	own, _, err := l.open(ctx, e, number, false)
	if err != nil || !x.plan.Changes(own.asset) {
		return own, err
	}
	ref := own.variantRef
	ref.plan = x.plan
	o, err := l.getAsset(ctx, &ref)
	if err == nil && o.versions[o.path] != own.versions[o.path] { // the file has been replaced since
		l.evict(o)
		return l.getAsset(ctx, &ref)
	}
	return o, err
}

// openInLadder is like open, but returns the variant as the on-demand playlists list it, and its ladder.
func (l *Library) openInLadder(ctx context.Context, e *catalogEntry, number int) (*parsedAsset, *ladder, error) {
	o, _, err := l.open(ctx, e, number, true)
	if err != nil {
		return nil, nil, err
	}
	x, err := l.ladderOf(ctx, e, []variant{{o.asset, number}}, false)
	if err == nil {
		o, err = l.openPlanned(ctx, e, number, x)
	}
	return o, x, err
}

// alignVariants replaces the variants with those that follow their ladder.
func (l *Library) alignVariants(ctx context.Context, e *catalogEntry, all []variant) error {
	x, err := l.ladderOf(ctx, e, all, true)
	if err != nil {
		return err
	}
	for i, v := range all {
		o, err := l.openPlanned(ctx, e, v.number, x)
		if err != nil {
			return err
		}
		all[i].Asset = o.asset
	}
	if !index.AreAligned(videoAssets(all)) {
		l.warn(e.path, "the segments of the variants differ; encode them with keyframes at the same times")
	}
	return nil
}

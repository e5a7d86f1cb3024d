package vod

import (
	"context"
	"strings"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/splitter/internal/live"
	"weir/splitter/internal/output/segmentaudio"
	"weir/splitter/internal/vod/asset/index"
)

// A warningSet is an LRU set that is safe for concurrent use.
type warningSet interface {
	ContainsOrAdd(live.VODWarning, struct{}) (isKnown, hasEvicted bool)
	Keys() []live.VODWarning
}

// maxWarnings is how many warnings the status lists. The oldest are forgotten, and logged again if they recur.
const maxWarnings = 100

// warn records that viewers do not get some media of the asset at a path. It logs each message once.
func (l *Library) warn(at string, messages ...string) {
	for _, message := range messages {
		if message == "" {
			continue
		}
		w := live.VODWarning{Path: at, Warning: message}
		if isKnown, _ := l.warnings.ContainsOrAdd(w, struct{}{}); !isKnown {
			l.log.Warn("a VOD asset loses a track", zap.String("path", w.Path), zap.String("reason", message))
		}
	}
}

// AddStatus implements live.StatusProvider.
func (l *Library) AddStatus(s *live.Status) { s.VODWarnings = l.warnings.Keys() }

// Tracks describes every track and sidecar of the asset at a path, including those that are left out. It returns nil if
// there is no such asset. Errors are *proxy.Refusal.
func (l *Library) Tracks(ctx context.Context, at string) (all []index.TrackInfo, err error) {
	e, _ := l.find(at + "/")
	if e == nil || e.isRecording() {
		return nil, nil
	}
	v, err := l.openFirstVariant(ctx, e)
	if err != nil {
		return nil, l.refusal(e, err)
	}
	set, err := l.sidecarsOf(ctx, e, true)
	if err != nil {
		return nil, proxy.Refused(err)
	}
	all = v.TrackInfos()
	for _, r := range v.derivedRenditions(&segmentaudio.Offer{}) {
		if l.Converter.Err(e.path) == nil {
			all = append(all, r.TrackInfo)
		}
	}
	for _, x := range set.files {
		if x.Omission == "" {
			p := x.parse()
			x.Warning = strings.TrimSpace(p.guess + " " + p.damage)
		}
		all = append(all, x.TrackInfo)
	}
	return all, nil
}

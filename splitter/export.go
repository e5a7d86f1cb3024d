package splitter

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"weir/splitter/internal/live"
	"weir/splitter/internal/media"
	"weir/splitter/internal/output/ladder"
	"weir/splitter/internal/output/remux"
	"weir/splitter/internal/timeshift"
	"weir/splitter/internal/timeshift/export"
)

func (o *Options) validateExport() error {
	rules, err := live.ParseExportRules(o.TimeshiftExport)
	if err != nil {
		return fmt.Errorf("-timeshift.export %w", err)
	}
	if len(rules) > 0 && o.TimeshiftDir == "" {
		return fmt.Errorf("-timeshift.export %s: %w", o.TimeshiftExport, ErrNoTimeshiftDir)
	}
	for _, rule := range rules {
		if info, err := os.Stat(rule.Dir); err == nil && !info.IsDir() { // the exporter creates one that is missing
			return fmt.Errorf("-timeshift.export %s=%s: not a directory", rule.Path, rule.Dir)
		}
	}
	return nil
}

// setExportRules applies a value of -timeshift.export, which has been validated.
func (s *Splitter) setExportRules(list string) {
	rules, _ := live.ParseExportRules(list)
	s.exportRules.Store(rules.Index())
}

func (s *Splitter) newExporter() *export.Exporter {
	env := s.env
	return export.New(export.Config{
		Archive: env.Timeshift, StateDir: s.opt.TimeshiftDir, ReconnectTimeout: s.opt.ReconnectTimeout,
		IsSuccessor: env.Estate.IsSuccessor(), Log: env.Log, Events: env.Feeds.States.Events,
		DirOf:       func(path string) string { return s.exportRules.Load().Match(path).Dir },
		CheckTracks: s.checkExportedTracks,
		IsRunning:   s.isBroadcasting,
	})
}

// isBroadcasting implements export.Config.IsRunning.
func (s *Splitter) isBroadcasting(path string) bool {
	f, now := s.env.Feeds.Active(live.StreamKey{Path: path}), time.Now()
	isRunning := f != nil && (f.State() == live.Up || f.State() == live.Away)
	showsFallback := s.isFallback(path, "", timeshift.Range{Start: now, End: now})
	return isRunning && (!showsFallback || s.env.Feeds.HasPublisher(path))
}

// isFallback implements timeshift.Config.IsFallback. The video of a ladder is that of one member. Its other renditions
// count as a fallback if any member shows one, since the video of the rest keeps the broadcast going.
func (s *Splitter) isFallback(path, rendition string, r timeshift.Range) bool {
	showsFallback := func(path string) bool { return s.env.Publishers.IsFallbackBetween(path, r.Start, r.End) }
	members := s.env.Feeds.Members(path)
	for i, member := range members {
		if rendition == ladder.RenditionName(i) {
			return showsFallback(member)
		}
	}
	return showsFallback(path) || slices.ContainsFunc(members, showsFallback)
}

// checkExportedTracks implements export.Config.CheckTracks. A file has the tracks of the HLS packager, or all of an
// MPEG-TS whose video that lacks.
func (s *Splitter) checkExportedTracks(path string) error {
	f := s.env.Feeds.Active(live.StreamKey{Path: path})
	if f == nil || f.State() != live.Up {
		return nil
	}
	tracks := media.Tracks(f.ElementaryTracks())
	var recorded []media.Track
	if p, err := remux.NewProgramPackager(f, tracks); err == nil {
		recorded = p.Tracks()
	}
	video := media.Select(tracks, media.Video, media.Any)
	lacksVideo := video != nil && media.Select(recorded, media.Video, media.Any) == nil
	if f.IsTS() && (lacksVideo || recorded == nil) {
		return nil
	}
	var missing []string
	for _, t := range tracks {
		isExpected := t.Kind == media.Audio || t.Kind == media.Video && lacksVideo
		if isExpected && !slices.ContainsFunc(recorded, func(o media.Track) bool { return o.ID == t.ID }) {
			missing = append(missing, fmt.Sprintf("the %s track (%.20s)", t.Kind, t.Codec))
		}
	}
	if missing == nil {
		return nil
	}
	return fmt.Errorf("the file will lack %s; use codecs such as H.264 and AAC", strings.Join(missing, " and "))
}

// minExportTimeout is how long a stop may write exports even if viewers have used up the drain. Supervisors allow 10 s.
const minExportTimeout = 5 * time.Second

// SetDrainDeadline sets the time until which Run may write exports after its context is done.
func (s *Splitter) SetDrainDeadline(t time.Time) { s.drainDeadline.Store(t) }

func (s *Splitter) finishExports() {
	if s.exporter != nil {
		s.exporter.Finish(max(time.Until(s.drainDeadline.Load()), minExportTimeout))
	}
}

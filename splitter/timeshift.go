package splitter

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"weir/proxy"
	"weir/proxy/config/source"
	"weir/proxy/monitor/stream"
	"weir/splitter/internal/live"
	"weir/splitter/internal/timeshift"
)

const minTimeshiftDisk = 1 << 20

// ErrNoTimeshiftDir means that a stream is to be recorded at an edge that has no directory for it.
var ErrNoTimeshiftDir = errors.New("requires -timeshift.dir, a directory such as /var/lib/weir/timeshift")

// timeshiftRules returns the values of -timeshift in fs, which Flags has declared, or none if one is invalid.
func timeshiftRules(fs *flag.FlagSet) live.TimeshiftRules {
	rules, _ := live.ParseTimeshiftRules(fs.Lookup("timeshift").Value.String())
	return rules
}

func (o *Options) validateTimeshift() error {
	_, err := live.ParseTimeshiftRules(o.Timeshift)
	info, statErr := os.Stat(o.TimeshiftDir) // the archive creates one that is missing
	switch {
	case err != nil:
		return fmt.Errorf("-timeshift %w", err)
	case o.TimeshiftDir == "" && o.Timeshift != "":
		return fmt.Errorf("-timeshift %s: %w", o.Timeshift, ErrNoTimeshiftDir)
	case statErr == nil && !info.IsDir():
		return fmt.Errorf("-timeshift.dir %s: not a directory", o.TimeshiftDir)
	case o.TimeshiftDir != "" && o.TimeshiftDisk < minTimeshiftDisk:
		return fmt.Errorf("-timeshift.disk %v: must be 1MiB or more", o.TimeshiftDisk)
	}
	return nil
}

// CheckTimeshift reports the values of -source that ask for time-shift although fs has no directory for it, the channel
// lists with a limit of pulls that -timeshift would record as a whole, and exports of paths that are not recorded.
func CheckTimeshift(fs *flag.FlagSet, sources, limitedLists []string) error {
	var errs []error
	hasDir := fs.Lookup("timeshift.dir").Value.String() != ""
	var ofSources live.TimeshiftRules
	for _, entry := range sources {
		path, target, _ := strings.Cut(entry, "=")
		if window := source.Parse(target).Window(); window > 0 && hasDir {
			clean, _ := proxy.CleanPath(path) // the catalog reports an invalid one
			ofSources = append(ofSources, live.TimeshiftRule{Path: clean, Window: window})
		} else if window > 0 {
			errs = append(errs, fmt.Errorf("-source %s=...: timeshift %w", path, ErrNoTimeshiftDir))
		}
	}
	rules := timeshiftRules(fs)
	exports, _ := live.ParseExportRules(fs.Lookup("timeshift.export").Value.String()) // Options reports the error
	for _, x := range exports {
		if !rules.HasWindowBelow(x) && !ofSources.HasWindowBelow(x) {
			errs = append(errs, fmt.Errorf("-timeshift.export %s=...: nothing is recorded there; add a rule such as "+
				"-timeshift %s/=3h", x.Path, strings.TrimSuffix(x.Path, "/")))
		}
	}
	for _, list := range limitedLists {
		if rule := rules.Index().Match(list); rule.Window > 0 {
			errs = append(errs, fmt.Errorf("-timeshift %s=...: it would pull all channels of the list %s, which has "+
				"max; name single channels, or exempt the list with %[2]s=0", rule.Path, list))
		}
	}
	return errors.Join(errs...)
}

// openArchive sets the archive of the protocols, if there is a directory for it, or a cluster whose recordings it can
// play.
func (s *Splitter) openArchive() (err error) {
	o, env := s.opt, s.env
	cfg := timeshift.Config{
		Dir: o.TimeshiftDir, Budget: int64(o.TimeshiftDisk), Window: env.Feeds.TimeshiftWindow,
		IsSuccessor: env.Estate.IsSuccessor(), Log: env.Log, Events: env.Feeds.States.Events,
		Directory: env.Neighbors.Directory, Peers: env.Neighbors.Edges, Membership: env.Neighbors.Membership,
	}
	if o.TimeshiftDir != "" {
		rules, _ := live.ParseTimeshiftRules(o.Timeshift) // validated before
		env.Feeds.SetTimeshiftRules(rules)
		s.setExportRules(o.TimeshiftExport)
		cfg.Metrics = env.Metrics
		cfg.Exports = func(path string) ([]byte, error) { return s.exporter.PeerState(path) }
		cfg.AwaitsExport = func(path string, r timeshift.Range) bool { return s.exporter.IsPending(path, r) }
		cfg.IsFallback = s.isFallback
	} else if cfg.Directory == nil {
		return nil
	}
	env.Timeshift, err = timeshift.New(cfg)
	if s.CanTimeshift() {
		env.Feeds.States.Alerts.Add(env.Timeshift.Alerts)
		s.exporter = s.newExporter()
	}
	return err
}

// CanTimeshift reports whether the edge has a directory for time-shift.
func (s *Splitter) CanTimeshift() bool { return s != nil && s.opt.TimeshiftDir != "" }

// IsTimeshifted reports whether the stream at path has a window.
func (s *Splitter) IsTimeshifted(path string) bool {
	return s != nil && s.env.Timeshift.Keeps(path) > 0
}

// TimeshiftDisk describes the recordings of this edge.
func (s *Splitter) TimeshiftDisk() stream.TimeshiftDisk {
	if !s.CanTimeshift() {
		return stream.TimeshiftDisk{Streams: []stream.Timeshift{}}
	}
	status, isDue := s.env.Timeshift.Status(), s.dueForRecording()
	byPath := map[string]timeshift.StreamStatus{}
	for _, path := range slices.AppendSeq(s.exporter.Paths(), maps.Keys(isDue)) {
		byPath[path] = timeshift.StreamStatus{Window: s.env.Timeshift.Keeps(path)}
	}
	for _, t := range status.Streams {
		byPath[t.Path] = t
	}
	all := []stream.Timeshift{}
	for _, path := range slices.Sorted(maps.Keys(byPath)) {
		t := byPath[path]
		one := stream.Timeshift{
			Path: path, WindowS: t.Window.Seconds(), Ranges: timeRanges(t.Ranges), Bytes: t.Bytes,
			Recording: t.IsRecording, Export: s.exporter.Status(path),
		}
		switch {
		case t.IsFailing:
			one.Error = t.LastError
		case t.IsRecording && t.Kept < t.Window/2:
			one.Warning = s.explainShortWindow(t, status.Budget)
		case !t.IsRecording && isDue[path] && !status.IsUnavailable:
			one.Warning = "nothing is recorded; the stream needs keyframes and a codec of HLS, such as H.264"
		}
		all = append(all, one)
	}
	return stream.TimeshiftDisk{
		UsedBytes: status.Used, LimitBytes: status.Budget, Error: status.LastError, Streams: all,
	}
}

func (s *Splitter) explainShortWindow(t timeshift.StreamStatus, budget int64) string {
	remedy := "raise -timeshift.disk"
	if budget < int64(s.opt.TimeshiftDisk) {
		remedy = "free space on the disk of -timeshift.dir"
	}
	return fmt.Sprintf("only %v of %v fit; %s, or shorten the windows", t.Kept.Round(time.Second), t.Window, remedy)
}

// dueForRecording returns the paths of the running streams that this edge should be recording by now.
func (s *Splitter) dueForRecording() map[string]bool {
	const firstSegmentTimeout = 20 * time.Second
	paths := map[string]bool{}
	for _, f := range s.env.Feeds.Streams() {
		if !f.IsTimeshifted() || f.State() != live.Up || time.Since(f.Since()) < firstSegmentTimeout {
			continue
		}
		if _, isElsewhere := f.PreferredHolder(); !isElsewhere && f.Peer() == "" {
			paths[f.Path] = true
		}
	}
	return paths
}

// Timeshift describes the window of the stream at path, with the ranges of the whole cluster, and the rest from the
// result of TimeshiftDisk. It returns nil if the stream is not time-shifted.
func (s *Splitter) Timeshift(ctx context.Context, path string, disk stream.TimeshiftDisk) *stream.Timeshift {
	window := s.env.Timeshift.Keeps(path)
	if window == 0 {
		return nil
	}
	t := stream.Timeshift{Path: path, WindowS: window.Seconds(), Ranges: timeRanges(nil)}
	if i := slices.IndexFunc(disk.Streams, func(t stream.Timeshift) bool { return t.Path == path }); i >= 0 {
		t = disk.Streams[i]
	}
	if w, err := s.env.Timeshift.Window(ctx, path); err == nil {
		t.Ranges = timeRanges(w.Ranges())
	}
	return &t
}

func timeRanges(ranges []timeshift.Range) []stream.TimeRange {
	all := []stream.TimeRange{}
	for _, r := range ranges {
		all = append(all, stream.TimeRange{Start: r.Start.UTC(), End: r.End.UTC()})
	}
	return all
}

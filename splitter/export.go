package splitter

import (
	"fmt"
	"os"
	"time"

	"weir/splitter/internal/live"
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
	s.exportRules.Store(&rules)
}

func (s *Splitter) newExporter() *export.Exporter {
	env := s.env
	return export.New(export.Config{
		Archive: env.Timeshift, StateDir: s.opt.TimeshiftDir, ReconnectTimeout: s.opt.Wait,
		IsSuccessor: env.Estate.IsSuccessor(), Log: env.Log, Events: env.Feeds.States.Events,
		DirOf: func(path string) string { return s.exportRules.Load().Match(path).Dir },
		IsRunning: func(path string) bool {
			f := env.Feeds.Active(live.StreamKey{Path: path})
			return f != nil && (f.State() == live.Up || f.State() == live.Away)
		},
	})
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

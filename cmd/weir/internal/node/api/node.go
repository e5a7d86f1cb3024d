package api

import (
	"net/http"
	"slices"

	"go.uber.org/zap/zapcore"

	"weir/proxy/monitor/alert"
	"weir/proxy/monitor/stream"
	"weir/proxy/server/admin"
)

// A NodeSummary is the summary of this edge.
type NodeSummary struct {
	Name string `json:"name"`
	admin.Summary
	IsEmpty     bool                 `json:"empty,omitempty"` // it has no source or origin, and expects none
	Viewers     int                  `json:"viewers"`
	BitrateOut  int64                `json:"out_bits_per_second"`
	Streams     map[stream.State]int `json:"streams"`
	CPUSeconds  float64              `json:"cpu_seconds"`
	MemoryBytes int64                `json:"memory_bytes"`
	KeepsState  bool                 `json:"keeps_state"`
	UplinkLimit int64                `json:"origin_limit_bits_per_second,omitempty"` // -origin.bandwidth
}

func (s *Server) node(r *http.Request) (NodeSummary, error) {
	n := NodeSummary{
		Name: s.states.Events.Node, Summary: s.cfg.Admin.Summary(), KeepsState: s.cfg.KeepsState(),
		Streams: map[stream.State]int{stream.Idle: 0, stream.Connecting: 0, stream.Live: 0, stream.Failed: 0},
	}
	n.IsEmpty = slices.ContainsFunc(s.cfg.Admin.Alerts(), func(a Alert) bool { return a.Cause == alert.NoInputs })
	n.Viewers, n.BitrateOut = s.audience()
	n.CPUSeconds, n.MemoryBytes = s.resourceUsage()
	n.UplinkLimit = int64(s.cfg.Balancer.Uplink().Bandwidth())
	c := s.newCatalog()
	for _, name := range c.names {
		n.Streams[c.state(name)]++
	}
	return n, nil
}

// audience returns the number of viewers, and the bitrate to all of them.
func (s *Server) audience() (viewers int, bitrate int64) {
	viewers, egress := s.cfg.Gate.TotalAudience()
	return viewers, int64(egress)
}

func (s *Server) resourceUsage() (cpuSeconds float64, memoryBytes int64) {
	families, _ := s.process.Gather() // not every system has these metrics
	for _, f := range families {
		switch f.GetName() {
		case "process_cpu_seconds_total":
			cpuSeconds = f.GetMetric()[0].GetCounter().GetValue()
		case "process_resident_memory_bytes":
			memoryBytes = int64(f.GetMetric()[0].GetGauge().GetValue())
		}
	}
	return cpuSeconds, memoryBytes
}

var logLevels = map[string]zapcore.Level{
	"debug": zapcore.DebugLevel, "info": zapcore.InfoLevel, "warn": zapcore.WarnLevel, "error": zapcore.ErrorLevel,
}

func (s *Server) patchNode(r *http.Request) (NodeSummary, error) {
	var patch struct {
		Draining *bool  `json:"draining"`
		LogLevel string `json:"log_level"`
	}
	if err := readJSON(r, &patch); err != nil {
		return NodeSummary{}, err
	}
	if patch.LogLevel != "" {
		level, ok := logLevels[patch.LogLevel]
		if !ok {
			return NodeSummary{}, badRequest("log_level must be debug, info, warn or error")
		}
		s.cfg.Admin.SetLogLevel(level)
	}
	if patch.Draining != nil {
		s.cfg.Gate.SetDrain(*patch.Draining)
	}
	return s.node(r)
}

// A Setting is the effective value of a flag, without secrets.
type Setting struct {
	Name         string `json:"name"`
	Value        string `json:"value"`
	Source       string `json:"source,omitempty"` // where it was set; empty for a default
	NeedsRestart bool   `json:"needs_restart,omitempty"`
}

// SettingList lists all settings by name.
type SettingList struct {
	Settings []Setting `json:"settings"`
}

func (s *Server) config(*http.Request) (SettingList, error) {
	return SettingList{s.cfg.Settings()}, nil
}

// A ReloadResult names the settings that a reload has found changed.
type ReloadResult struct {
	Changed     []string `json:"changed,omitempty"`
	NeedRestart []string `json:"need_restart,omitempty"`
	Warnings    []string `json:"warnings,omitempty"`
}

func (s *Server) reload(*http.Request) (ReloadResult, error) { return s.cfg.Reload() }

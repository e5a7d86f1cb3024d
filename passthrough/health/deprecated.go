package health

import "time"

// Quickest is the former name of MinProbeInterval.
//
// Deprecated: Use [MinProbeInterval].
const Quickest = MinProbeInterval

// StrikesOut is the former name of MaxFailures.
//
// Deprecated: Use [MaxFailures].
const StrikesOut = MaxFailures

// StrikeAge is the former name of FailureWindow.
//
// Deprecated: Use [FailureWindow].
const StrikeAge = FailureWindow

// OwnFault is the former name of IsLocalError.
//
// Deprecated: Use [IsLocalError].
func OwnFault(err error) bool { return IsLocalError(err) }

// Pause is the former name of NextInterval.
//
// Deprecated: Use [Health.NextInterval].
func (h *Health) Pause(interval time.Duration) time.Duration { return h.NextInterval(interval) }

// Share is the former name of WeightFactor.
//
// Deprecated: Use [Health.WeightFactor].
func (h *Health) Share(now time.Time, slowStart time.Duration) float64 {
	return h.WeightFactor(now, slowStart)
}

// Worked is the former name of Succeeded.
//
// Deprecated: Use [Health.Succeeded].
func (h *Health) Worked() { h.Succeeded() }

// Web is the former name of IsHTTP.
//
// Deprecated: Use [Probe.IsHTTP].
func (p *Probe) Web() bool { return p.IsHTTP() }

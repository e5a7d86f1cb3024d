package alert

import "errors"

// A Cause is a condition that makes several components unready at once, and thus needs at most one alert.
type Cause int

// The causes. The zero value stands for a problem of the component itself.
const (
	Drain      Cause = iota + 1
	NoInputs         // nothing is configured yet
	Outage           // of origins or sources, which usually have alerts of their own
	SourceAway       // a stream waits for its source, as at the end of an event
)

type causedError struct {
	error
	cause Cause
}

func (e causedError) Unwrap() error { return e.error }

// Wrap adds the cause to an error of a component's Ready method.
func (c Cause) Wrap(err error) error { return causedError{err, c} }

// CauseOf returns the cause that an error has been wrapped with, or 0.
func CauseOf(err error) Cause {
	e, _ := errors.AsType[causedError](err)
	return e.cause
}

package pathrule

import (
	"errors"
	"fmt"
	"math"
	"strconv"
)

// A Value is the variable of an option.
type Value interface {
	// Set is called with the decoded value each time the option is given. Its errors must not quote the value.
	Set(value string) error
	// Values returns the arguments of Set that lead to the current state.
	Values() []string
}

// A Func is a Value that calls a function. Options.Format leaves it out.
type Func func(value string) error

// Set implements Value.
func (f Func) Set(value string) error { return f(value) }

// Values implements Value.
func (Func) Values() []string { return nil }

// Bool returns the Value of a Switch.
func Bool(p *bool) Value { return (*boolValue)(p) }

type boolValue bool

func (b *boolValue) Set(string) error {
	*b = true
	return nil
}

func (b *boolValue) Values() []string { return valueIf(bool(*b), "") }

// String returns a Value that stores any text.
func String(p *string) Value { return (*stringValue)(p) }

type stringValue string

func (s *stringValue) Set(value string) error {
	*s = stringValue(value)
	return nil
}

func (s *stringValue) Values() []string { return valueIf(*s != "", string(*s)) }

// Strings returns the Value of a List.
func Strings(p *[]string) Value { return (*stringsValue)(p) }

type stringsValue []string

func (s *stringsValue) Set(value string) error {
	*s = append(*s, value)
	return nil
}

func (s *stringsValue) Values() []string { return *s }

// Count returns a Value that accepts the numbers from 1 to limit.
func Count(p *int, limit int) Value { return countValue{p, limit} }

type countValue struct {
	n     *int
	limit int
}

func (c countValue) Set(value string) (err error) {
	*c.n, err = strconv.Atoi(value)
	switch {
	case err == nil && *c.n >= 1 && *c.n <= c.limit:
		return nil
	case c.limit == math.MaxInt:
		return errors.New("must be a number of at least 1")
	}
	return fmt.Errorf("must be a number from 1 to %d", c.limit)
}

func (c countValue) Values() []string { return valueIf(*c.n != 0, strconv.Itoa(*c.n)) }

func valueIf(isSet bool, value string) []string {
	if !isSet {
		return nil
	}
	return []string{value}
}

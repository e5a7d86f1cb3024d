package proxytest

import (
	"testing"
	"time"
)

// Eventually fails the test unless a condition becomes true. It accepts both released call forms:
//
//	Eventually(t, what, cond)
//	Eventually(t, timeout, what, cond)
//
// Deprecated: Use [WaitFor].
func Eventually(t testing.TB, args ...any) {
	t.Helper()
	timeout := patienceOf(t)
	if len(args) == 3 {
		switch d := args[0].(type) {
		case time.Duration:
			timeout, args = d, args[1:]
		case int: // an untyped constant
			timeout, args = time.Duration(d), args[1:]
		}
	}
	if len(args) == 2 {
		what, isString := args[0].(string)
		cond, isFunc := args[1].(func() bool)
		if isString && isFunc {
			waitWithin(t, timeout, what, cond)
			return
		}
	}
	t.Fatal("usage: Eventually(t, [timeout,] what, cond)")
}

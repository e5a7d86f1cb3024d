package tools

import (
	"bufio"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/crypto/bcrypt"
	"golang.org/x/term"

	"weir/cmd/weir/internal/cli"
)

// PasswdCommand runs weir passwd, which prints a line for -admission.users. It reads the password from standard input,
// because arguments show in the process list.
func PasswdCommand(_ context.Context, in cli.CommandInvocation) error {
	fs := flag.NewFlagSet("weir passwd", flag.ContinueOnError)
	err := cli.ParseCommand(fs, in, "NAME",
		"Reads a password, and prints a line for the -admission.users file:\n\n  weir passwd anna >> users.txt")
	if err != nil {
		return err
	}
	name := fs.Arg(0)
	if fs.NArg() != 1 || name == "" || strings.ContainsAny(name, ": \t") {
		return fmt.Errorf("specify one user name, without spaces or colons (%w)", cli.ErrUsage)
	}
	password, err := readPassword(in)
	if err != nil {
		return fmt.Errorf("read the password: %w", err)
	}
	hash, err := bcrypt.GenerateFromPassword(password, bcrypt.DefaultCost)
	if err != nil {
		return fmt.Errorf("hash the password: %w", err)
	}
	fmt.Fprintf(in.Stdout, "%s:%s\n", name, hash)
	return nil
}

// readPassword reads a line, without echo on a terminal. A signal aborts it and restores the terminal.
func readPassword(in cli.CommandInvocation) ([]byte, error) {
	read := readLine
	stdin := int(os.Stdin.Fd())
	if before, err := term.GetState(stdin); err == nil {
		fmt.Fprint(in.Stderr, "Password: ")
		defer fmt.Fprintln(in.Stderr)
		defer term.Restore(stdin, before) //nolint:errcheck // nothing can be done about it
		read = func() ([]byte, error) { return term.ReadPassword(stdin) }
	}
	var password []byte
	typed := make(chan error, 1)
	go func() { // the read cannot be canceled, and ends with the process
		var err error
		password, err = read()
		typed <- err
	}()
	select {
	case err := <-typed:
		if err == nil && len(password) == 0 {
			err = errors.New("the password is empty")
		}
		return password, err
	case <-in.Signals:
		return nil, cli.ErrAborted // there is nothing to drain, so the first signal aborts
	}
}

// readLine reads a line from standard input.
func readLine() ([]byte, error) {
	line, err := bufio.NewReader(os.Stdin).ReadString('\n')
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return []byte(strings.TrimRight(line, "\r\n")), err
}

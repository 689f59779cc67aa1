package cmdline

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"unicode"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/security/auth/secret"
	"github.com/wpd-io/wpd/internal/security/certs"
)

// ReadPassword reads a file, or stdin for "-". Without a file it asks at the terminal. No flag takes
// a password, because other users can see a process's arguments.
func ReadPassword(cmd *cobra.Command, file string) (string, error) {
	var content []byte
	var err error
	switch in := cmd.InOrStdin(); {
	case file != "" && file != "-":
		content, err = certs.ReadFile(file)
	case output.IsTerminalInput(in):
		content, err = askPassword(cmd, in.(*os.File))
	case file == "-":
		content, err = certs.Read(in, "stdin")
	default:
		err = errors.New("there is no terminal to ask at; give --password-file FILE, or --password-file - for stdin")
	}
	password := strings.TrimRight(string(content), "\r\n")
	if err == nil {
		err = secret.CheckPassword(password)
	}
	if err != nil {
		return "", exit.UsageError(cmd, fmt.Errorf("read the password: %w", err))
	}
	WarnOfInvisible(cmd, "the password", password)
	return password, nil
}

// blanks show as a gap, although Unicode counts them neither as spaces nor as invisible: the blank Braille pattern,
// the ideographic half fill space, the object replacement character, the Egyptian full and half blanks, the Khitan
// filler and the null notehead.
const blanks = "\u2800\u303f\ufffc\U00013441\U00013442\U00016fe4\U0001d159"

// WarnOfInvisible names what a login must repeat although nobody sees it. It may be meant, so it is not refused.
func WarnOfInvisible(cmd *cobra.Command, what, text string) {
	err := secret.CheckVisible(text)
	unusual := func(r rune) bool { return r != ' ' && unicode.IsSpace(r) || strings.ContainsRune(blanks, r) }
	switch {
	case err != nil:
	case strings.TrimSpace(text) != text:
		err = errors.New("begins or ends with a space")
	case strings.ContainsFunc(text, unusual):
		err = errors.New("has a tab or an unusual space, such as a no-break space or a blank Braille pattern")
	}
	if err != nil {
		fmt.Fprintf(cmd.ErrOrStderr(), "warning: %s %v, and a login must match it exactly\n", what, err)
	}
}

// askPassword asks twice, because the terminal does not show what is typed.
func askPassword(cmd *cobra.Command, terminal *os.File) ([]byte, error) {
	state, err := term.GetState(int(terminal.Fd()))
	if err != nil {
		return nil, err
	}
	type typed struct {
		text []byte
		err  error
	}
	var answers []string
	for _, prompt := range []string{"Password: ", "Again: "} {
		if _, err := fmt.Fprint(cmd.ErrOrStderr(), prompt); err != nil {
			return nil, err
		}
		done := make(chan typed, 1)
		go func() {
			text, err := term.ReadPassword(int(terminal.Fd()))
			done <- typed{text, err}
		}()
		select {
		case answer := <-done:
			if _, err := fmt.Fprintln(cmd.ErrOrStderr()); err != nil || answer.err != nil {
				return nil, errors.Join(answer.err, err)
			}
			answers = append(answers, string(answer.text))
		case <-cmd.Context().Done(): // an interrupt does not end the read, which has turned the echo off
			return nil, errors.Join(cmd.Context().Err(), term.Restore(int(terminal.Fd()), state))
		}
	}
	if answers[0] != answers[1] {
		return nil, errors.New("the two passwords differ")
	}
	return certs.Read(strings.NewReader(answers[0]), "the answer") // it may have been pasted
}

package doctorcmd

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/doctor"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
)

// doctorCrew are the other processes of a doctor.
type doctorCrew []*cmdline.Child

// startCrew starts n processes that race on a bucket. They end with ctx, or by
// end, which must follow.
func startCrew(ctx context.Context, bucket string, n int) (crew doctorCrew, err error) {
	for range n {
		c, err := cmdline.StartChild(ctx, "doctor-racer")
		if err == nil {
			crew = append(crew, c)
			// Not an argument, which other users see: a URL may hold secrets.
			_, err = fmt.Fprintln(c.Stdin, bucket)
		}
		if err != nil {
			return nil, errors.Join(fmt.Errorf("start a process that races: %w", err), crew.end())
		}
	}
	return crew, nil
}

func (crew doctorCrew) members() []*doctor.Crew {
	var members []*doctor.Crew
	for _, c := range crew {
		members = append(members, doctor.NewCrew(c.Stdin, c.Out))
	}
	return members
}

// end ends the processes in good order, and says what they complain about.
func (crew doctorCrew) end() error {
	var errs []error
	for _, c := range crew {
		c.End()
	}
	for _, c := range crew {
		if err := c.Wait(); err != nil {
			errs = append(errs, fmt.Errorf("a process of the race: %w: %s", err, c.Stderr()))
		}
	}
	return errors.Join(errs...)
}

// NewRacerCommand returns wpd doctor-racer.
func NewRacerCommand() *cobra.Command {
	return &cobra.Command{
		Use:    "doctor-racer",
		Short:  "Helper process for the races of wpd doctor",
		Hidden: true,
		Args:   cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			in := bufio.NewReader(cmd.InOrStdin())
			url, err := in.ReadString('\n')
			if errors.Is(err, io.EOF) {
				return nil // the doctor that started this process has ended
			}
			if err != nil {
				return err
			}
			bucket, err := drivers.Open(cmd.Context(), strings.TrimSpace(url), blobstore.Options{})
			if err != nil {
				return err
			}
			defer func() { err = errors.Join(err, bucket.Close()) }()
			return doctor.Serve(cmd.Context(), bucket, in, cmd.OutOrStdout())
		},
	}
}

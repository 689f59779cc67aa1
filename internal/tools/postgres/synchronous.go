package postgres

import (
	"cmp"
	"context"
	"fmt"
	"reflect"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/wpd-io/wpd/internal/base/retry"
)

// settingsPoll is how often a receiver reads the server's settings.
const settingsPoll = 5 * time.Second

// notSynchronous says why the server may acknowledge a commit that wpd lacks. It is empty if it will not.
func (s *server) notSynchronous(ctx context.Context) (string, error) {
	if inRecovery(s.conn) {
		return "the server is a standby", nil
	}
	settings, err := s.show(ctx, "synchronous_standby_names", "synchronous_commit")
	if err != nil {
		return "", err
	}
	s.commits = commitSettings{Standby: s.standbyName, StandbyNames: settings[0], Commit: settings[1]}
	return whyNotSynchronous(s.standbyName, settings[0], settings[1]), nil
}

// whyNotSynchronous judges the server's settings for the standby of this name.
func whyNotSynchronous(name, standbys, commit string) string {
	if commit == "off" || commit == "local" {
		return "synchronous_commit is " + commit
	}
	need, list := 1, standbys
	if head, rest, ok := strings.Cut(standbys, "("); ok { // [FIRST | ANY] n (names)
		if n, err := strconv.Atoi(strings.TrimLeft(strings.ToLower(strings.TrimSpace(head)), "firstany \t")); err == nil {
			need, list = n, strings.TrimSuffix(strings.TrimSpace(rest), ")")
		}
	}
	named, others := false, 0
	for standby := range strings.SplitSeq(list, ",") {
		switch standby = strings.Trim(strings.TrimSpace(standby), `"`); {
		case standby == "*":
			named, others = true, need
		case strings.EqualFold(standby, name):
			named = true
		default:
			others++
		}
	}
	switch {
	case !named:
		return fmt.Sprintf("synchronous_standby_names is %q, which does not name %s", standbys, name)
	case others >= need:
		return fmt.Sprintf("synchronous_standby_names is %q, so other standbys can confirm a commit without %s", standbys, name)
	}
	return ""
}

// watchSettings keeps the metric and the settings log current until ctx ends, and logs each change. A reload can change
// the settings at any time, and a connection that streams takes no commands. The argument why is the result of notSynchronous.
func (r *receiver) watchSettings(ctx context.Context, s *server, c *catalog, why string) {
	defer r.Metrics.synchronous.Set(0)
	var err error
	var stored commitSettings
	var logged string // the last problem, which is not logged again
	for {
		problem := why
		if err != nil {
			problem = err.Error()
		}
		switch {
		case problem == logged:
		case err != nil:
			r.Logger.Warn("cannot read whether commits wait for wpd", "error", err)
		case why != "":
			r.Logger.Warn("commits do not wait for wpd, so the last ones can be lost: " + why)
		default:
			r.Logger.Info("commits wait for wpd")
		}
		logged = problem
		if problem == "" {
			r.Metrics.synchronous.Set(1)
		} else {
			r.Metrics.synchronous.Set(0)
		}
		s.commits.place = r.place
		if !reflect.DeepEqual(s.commits, stored) {
			if err := c.storeCommitSettings(ctx, r.client, s.commits); err == nil {
				stored = s.commits
			} else if ctx.Err() == nil {
				r.Logger.Warn("cannot store the server's settings for a successor", "error", err)
			}
		}
		if retry.Sleep(ctx, settingsPoll) != nil {
			return
		}
		why, err = s.askAgain(ctx)
		if ctx.Err() != nil {
			return
		}
	}
}

// askAgain is notSynchronous on a new connection.
func (s *server) askAgain(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, setupWait)
	defer cancel()
	config := replicationConfig(s.host, nil)
	config.RuntimeParams["application_name"] = "wpd pg settings"
	conn, err := pgconn.ConnectConfig(ctx, config)
	if err != nil {
		return "", err
	}
	again := &server{conn: conn, standbyName: s.standbyName, commits: s.commits}
	defer again.close()
	why, err := again.notSynchronous(ctx)
	s.commits = again.commits
	return why, err
}

// connectSQL opens an ordinary connection to the server's host. The role may not be allowed one.
func (s *server) connectSQL(ctx context.Context) (*pgconn.PgConn, error) {
	config := s.host.Copy()
	config.Database = cmp.Or(config.Database, "postgres")
	return pgconn.ConnectConfig(ctx, config)
}

// exceptionsQuery lists the settings of databases and roles that keep commits from waiting, and standbys that share the name $1.
const exceptionsQuery = `
SELECT 'synchronous_commit is ' || split_part(setting, '=', 2) || ' for ' ||
	coalesce(nullif(concat_ws(' in ', 'role ' || quote_ident(rolname), 'database ' || quote_ident(datname)), ''), 'all roles')
FROM pg_catalog.pg_db_role_setting CROSS JOIN unnest(setconfig) setting
	LEFT JOIN pg_catalog.pg_database d ON d.oid = setdatabase LEFT JOIN pg_catalog.pg_roles r ON r.oid = setrole
WHERE setting ~* '^synchronous_commit=(off|local|false|no|0)$'
UNION ALL
SELECT 'the standbys on the slots ' || string_agg(slot_name, ' and ' ORDER BY slot_name) || ' share the name ' || $1::text || ', and each can confirm a commit'
FROM pg_catalog.pg_replication_slots JOIN pg_catalog.pg_stat_activity ON pid = active_pid
WHERE NOT temporary AND lower(application_name) = lower($1::text) HAVING count(*) > 1
ORDER BY 1`

// exceptions returns the reasons for a commit not to wait that only SQL shows.
func (s *server) exceptions(ctx context.Context) ([]string, error) {
	conn, err := s.connectSQL(ctx)
	if err != nil {
		return nil, err
	}
	defer (&server{conn: conn}).close()
	result := conn.ExecParams(ctx, exceptionsQuery, [][]byte{[]byte(s.standbyName)}, nil, nil, nil).Read()
	var all []string
	for _, row := range result.Rows {
		all = append(all, string(row[0]))
	}
	return all, result.Err
}

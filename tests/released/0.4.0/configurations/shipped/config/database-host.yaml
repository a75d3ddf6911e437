# The database server on an agent's host, for `pointsman agent run --database FILE`. This file shows every key for
# PostgreSQL. database-host-mariadb.yaml and database-host-mysql.yaml have the sections that replace `postgres`.
cluster: shop-db                # as in the daemon's configuration
server: db1.example.com:5432    # this server's host and port, as in the daemon's configuration
postgres:
  data: /var/lib/postgresql/16/main
  programs: /usr/lib/postgresql/16/bin
  # The login at the primary, without host, port and password. It is also used for replication if the server has no
  # primary_conninfo of its own.
  login: user=replicator application_name=db1 sslmode=verify-full passfile=/var/lib/postgresql/.pgpass
  slot: db1                     # optional; used if the server has no primary_slot_name, and created on the primary
# For saved and unfinished data. It must exist, on the file system of the data directory.
work: /var/lib/postgresql/pointsman
# How long replaced data stays in `work` if nothing unique was found in it; default: 7d. Other data stays until you remove it.
keep_for: 7d
# `stop` must shut the server down cleanly. Both must succeed without a password. Under Patroni, leave both out.
stop: [systemctl, stop, postgresql@16-main]
start: [systemctl, start, postgresql@16-main]
other_stages: false             # true: also perform `exec`, `http` and all other stages, as the server's user

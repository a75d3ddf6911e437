# The MariaDB server on an agent's host, for `pointsman agent run --database FILE`.
cluster: shop-db                # as in the daemon's configuration
server: db1.example.com:3306    # this server's host and port, as in the daemon's configuration
mariadb:
  data: /var/lib/mysql/data
  program: /usr/sbin/mariadbd
  options: /etc/mysql/my.cnf    # the option file that the server starts with; it must set `read_only = ON`
  tools: /usr/bin               # the directory with mariadb-backup and mbstream
  # Prints a new backup of the primary. ${host} and ${port} are the primary's address in the daemon's configuration.
  backup: [ssh, -o, BatchMode=yes, "${host}", mariadb-backup, --backup, --stream=xbstream, --user=mysql]
# For saved and unfinished data. It must exist, on the file system of the data directory.
work: /var/lib/mysql/pointsman
# Both must succeed without a password. If `mariadb.socket` is enabled, add it to both.
stop: [systemctl, stop, mariadb]
start: [systemctl, start, mariadb]

# The MySQL server on an agent's host, for `pointsman agent run --database FILE`.
cluster: shop-db                # as in the daemon's configuration
server: db1.example.com:3306    # this server's host and port, as in the daemon's configuration
mysql:
  data: /var/lib/mysql/data
  program: /usr/sbin/mysqld
  options: /etc/mysql/my.cnf    # the option file that the server starts with; it must set `read_only = ON`
  clone: {user: cloner, password: {file: clone.password}}   # logs in at this server and at the primary
# For saved and unfinished data. It must exist, on the file system of the data directory. The server writes to it.
work: /var/lib/mysql/pointsman
# Both must succeed without a password.
stop: [systemctl, stop, mysql]
start: [systemctl, start, mysql]

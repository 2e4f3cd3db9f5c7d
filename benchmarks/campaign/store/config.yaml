# The store's ConfigMaps. NAME-env reaches the workload NAME through envFrom, and NAME-config is mounted at /config.
edge-env:
  BACKEND: web:8443
edge-config:
  haproxy.cfg: |
    global
      log stdout format raw local0
      maxconn 200
      nbthread 1
    defaults
      mode http
      log global
      option httplog
      option dontlognull
      timeout connect 2s
      timeout client 10s
      timeout server 10s
    frontend public
      bind :8080
      default_backend web
    backend web
      option httpchk GET /healthz
      server web "$BACKEND" check ssl verify required ca-file /tls/ca.crt

web-env:
  TZ: UTC
web-config:
  nginx.conf: |
    daemon off;
    pid /tmp/nginx.pid;
    error_log stderr notice;
    events {}
    http {
      access_log /dev/stdout;
      client_body_temp_path /tmp/body;
      fastcgi_temp_path /tmp/fastcgi;
      proxy_temp_path /tmp/proxy;
      scgi_temp_path /tmp/scgi;
      uwsgi_temp_path /tmp/uwsgi;
      limit_req_zone $binary_remote_addr zone=clients:1m rate=30r/s;
      server {
        listen 8443 ssl;
        ssl_certificate /tls/tls.crt;
        ssl_certificate_key /tls/tls.key;
        root /srv/www;
        location = /healthz { access_log off; return 200; }
        location /shop/ {
          limit_req zone=clients burst=10 nodelay;
          fastcgi_pass api:9000;
          fastcgi_connect_timeout 3s;
          fastcgi_read_timeout 5s;
          fastcgi_param SCRIPT_FILENAME /config/index.php;
          fastcgi_param SCRIPT_NAME $uri;
          fastcgi_param REQUEST_METHOD $request_method;
        }
      }
    }

api-env:
  PGHOST: pooler
  PGPORT: "6432"
  PGDATABASE: store
  PGUSER: store
  REDIS_HOST: sessions
api-config:
  php-fpm.conf: |
    [global]
    error_log = /proc/self/fd/2
    [www]
    listen = 0.0.0.0:9000
    pm = ondemand
    pm.max_children = 12
    request_terminate_timeout = 15s
    access.log = /proc/self/fd/2
    clear_env = no
    catch_workers_output = yes
    decorate_workers_output = no
  php.ini: |
    display_errors = Off
    log_errors = On
    extension = pdo
    extension = pdo_pgsql
    extension = igbinary
    extension = redis
  index.php: |
    <?php
    function query($sql) {
        $options = [PDO::ATTR_EMULATE_PREPARES => true, PDO::ATTR_TIMEOUT => 4];
        return (new PDO('pgsql:', null, null, $options))->query($sql)->fetchAll(PDO::FETCH_ASSOC);
    }
    function add_to_cart() {
        $redis = new Redis();
        $redis->connect(getenv('REDIS_HOST'), 6379, 2);
        return $redis->incr('cart:' . rand(1, 100));
    }
    echo json_encode(match (basename($_SERVER['SCRIPT_NAME'])) {
        'catalog' => query('SELECT name, price FROM products'),
        'cart' => add_to_cart(),
        'checkout' => query("INSERT INTO orders (receipt) VALUES (repeat('x', 1900)) RETURNING id"),
    });

sessions-env:
  MAXMEMORY: 8mb
sessions-config:
  redis.conf: |
    protected-mode no
    dir /data
    appendonly yes
    appendfsync no

pooler-env:
  DB_HOST: orders-db
pooler-config:
  start.sh: |
    echo "\"store\" \"$PGPASSWORD\"" >/tmp/users.txt
    sed "s/DB_HOST/$DB_HOST/" /config/pgbouncer.ini >/tmp/pgbouncer.ini
    exec pgbouncer /tmp/pgbouncer.ini
  pgbouncer.ini: |
    [databases]
    store = host=DB_HOST port=5432
    [pgbouncer]
    listen_addr = 0.0.0.0
    listen_port = 6432
    auth_type = md5
    auth_file = /tmp/users.txt
    admin_users = store
    pool_mode = transaction
    default_pool_size = 5
    server_connect_timeout = 5
    query_wait_timeout = 10

orders-db-env:
  PGDATA: /data/pg
orders-db-config:
  start.sh: |
    if [ ! -f $PGDATA/PG_VERSION ]; then
      initdb --no-sync --auth-local=trust --auth-host=scram-sha-256 --wal-segsize=1
      echo "host all all all scram-sha-256" >>$PGDATA/pg_hba.conf
      echo "include '/config/postgresql.conf'" >>$PGDATA/postgresql.conf
      postgres --single postgres >/dev/null <<SQL
    CREATE ROLE store LOGIN PASSWORD '$PGPASSWORD'
    CREATE DATABASE store OWNER store
    SQL
      postgres --single store </config/schema.sql >/dev/null
    fi
    exec postgres
  postgresql.conf: |
    listen_addresses = '0.0.0.0'
    unix_socket_directories = '/tmp'
    max_connections = 15
    shared_buffers = 16MB
    log_lock_waits = on
    jit = off
  schema.sql: |
    SET ROLE store
    CREATE TABLE products (name text PRIMARY KEY, price integer)
    CREATE TABLE orders (id serial PRIMARY KEY, receipt text)
    INSERT INTO products VALUES ('kettle', 30), ('teapot', 20)

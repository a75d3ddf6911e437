version: 1
defaults: {timeout: 5m, attempt_timeout: 30s, retry: {max_attempts: 3}}
stages:
  plain: {agent: database, needs: [], spec: {cluster: plain, role: writer}}
  regional: {agent: database, needs: [], spec: {cluster: regional, role: writer}}
  spanning: {agent: database, needs: [], spec: {cluster: spanning, role: writer}}
  maria: {agent: database, needs: [], spec: {cluster: maria, role: writer}}
  dial: {agent: dial, needs: [plain, regional, spanning, maria], spec: {service: shop}}
  demote: {agent: database, needs: [dial], spec: {cluster: plain, role: reader}}
